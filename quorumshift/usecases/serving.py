"""Measures which revision serves, before any message says so."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.domain.errors import TrafficAstray
from quorumshift.domain.rollout.serving import Serving, who_serves
from quorumshift.ports import Clock
from quorumshift.ports.tasks import TaskRevisions
from quorumshift.ports.traffic import ProductionRoute

PATIENCE_SECONDS = 40
"""How long targets may take to become healthy after the traffic has moved."""
PAUSE_SECONDS = 5


@dataclass(frozen=True, slots=True)
class Measure:
    """Needs the production listener and the tasks; see ``ports``."""

    route: ProductionRoute
    tasks: TaskRevisions
    clock: Clock

    def now(self) -> Serving:
        """Which revision serves now."""
        return who_serves(self.route.leads_to(), self.tasks.revisions())

    def said(self) -> str:
        """:meth:`now` as a sentence. Never raises, because the execution has to go on."""
        try:
            return _sentence(self.now().sentence)
        except Exception as error:  # noqa: BLE001 # see above
            return f"Which revision serves could not be measured: {type(error).__name__}: {error}"

    def require(self, revision: str, happened: str) -> str:
        """Wait until ``revision`` (an ARN) serves all traffic, and return the sentence that says
        so.

        Raises ``TrafficAstray`` if it still does not after ``PATIENCE_SECONDS``.
        """
        wanted = revision.rpartition("/")[2]
        began = self.clock.now()
        while True:
            serving = self.now()
            if serving.revision == wanted:
                return _sentence(serving.sentence)
            if self.clock.now() - began >= PATIENCE_SECONDS:
                break
            self.clock.sleep(PAUSE_SECONDS)
        raise TrafficAstray(
            f"{happened}, so {wanted} should serve all traffic, but {serving.sentence}. Check "
            "where the production listener forwards to, and the health of its targets; "
            "`quorumshift doctor` says what is wrong with them"
        )


def _sentence(text: str) -> str:
    return f"{text[:1].upper()}{text[1:]}" if text.startswith("nobody") else text
