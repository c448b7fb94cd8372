"""``rehearse --web``: the page of the deployment, from the first process to the end."""

from __future__ import annotations

import threading
import time
from typing import TYPE_CHECKING, Any, TextIO

from awsstage.stepfunctions.in_process_history import InProcessStepFunctions
from quorumshift.adapters.aws.stepfunctions.executions import (
    HandoverHistories,
    StepFunctionsExecutions,
)
from quorumshift.cli.live_page import LivePage
from quorumshift.report.web.page import PageModel, add_handovers
from quorumshift_rehearsal.deploying.execution import machine_arn
from quorumshift_rehearsal.page import seconds
from quorumshift_rehearsal.views.view import View

if TYPE_CHECKING:
    from awsstage.core.world import Event
    from quorumshift_rehearsal.run import Rehearsal

EVERY_SECONDS = 1.0
"""How often the load is reported, at least."""
SETTLED_SECONDS = 2
"""After how long nearly all requests of a second have ended."""


class Page(View):
    """Follows the first execution of ``deploy``. What happens before is reported as well."""

    def __init__(self, rehearsal: Rehearsal, stream: TextIO) -> None:
        world, names = rehearsal.world, rehearsal.configuration.names
        self._rehearsal = rehearsal
        self._machine = names.deploy
        client = InProcessStepFunctions()
        self._executions = StepFunctionsExecutions(client, machine_arn(names.deploy))
        self._handovers = HandoverHistories(client, machine_arn(names.handover))
        self._story = PageModel(
            rehearsal.configuration.raft.policy, rehearsal.configuration.names.cluster
        )
        self._arn = ""
        self._seen = self._second = 0
        self._page = LivePage(lambda action: f"{action} is not available in a rehearsal")
        self._changed, self._closed = threading.Event(), False
        print(f"live page (local access only): {self._page.url}", file=stream, flush=True)
        self._page.tell({"began": time.time(), "title": "Rehearsal"})
        world.events.listen(self._hear)
        self._thread = threading.Thread(target=self._follow, name="page", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Report the end, and stop."""
        if not self._closed:
            self._closed = True
            self._changed.set()
            self._thread.join()
            self._page.close()

    def _hear(self, event: Event) -> None:
        if event.kind == "execution" and event.data["machine"] == self._machine and not self._arn:
            self._arn = self._executions.arn(str(event.data["execution"]))
        if event.kind == "stage" and not self._arn:
            now = time.time()
            told = {"at": now, "kind": "rehearsal", "text": event.text}
            self._page.tell({"frames": [{"at": now, "says": event.text}], "news": [told]})
        elif event.kind in ("execution", "state"):
            self._changed.set()

    def _follow(self) -> None:
        while True:
            self._changed.wait(EVERY_SECONDS)
            self._changed.clear()
            over = self._closed
            try:
                self._page.tell({**self._deployment(), "load": self._load(), "note": ""})
            except Exception as error:  # noqa: BLE001 # a view is never in the way of a rehearsal
                self._page.tell({"note": f"{type(error).__name__}: {error}"})
            if over:
                return

    def _deployment(self) -> dict[str, Any]:
        """What is new of the deployment."""
        if not self._arn:
            return {}
        now = self._executions.describe(self._arn)
        events = self._executions.history(self._arn, self._seen)
        for event in events:
            self._story.add_event(event)
            self._seen = event.number
        add_handovers(self._story, self._handovers)
        return self._story.build_update(now, time.time())

    def _load(self) -> list[dict[str, Any]]:
        """The seconds that are over, each once."""
        load = self._rehearsal.load
        if load is None or (seen := load.latest()) is None:
            return []
        new = [one for one in seen.recent if self._second <= one.at < seen.at - SETTLED_SECONDS]
        if new:
            self._second = new[-1].at + 1
        return seconds(seen.began, new)
