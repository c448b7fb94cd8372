"""The alarms of a deployment group: one in ALARM stops the deployment.

Watched from the start until blue begins to be removed. AWS's documentation does not say whether
they are watched during the termination wait; here they are, because a rollback at that moment is
what a deployment must survive.
"""

from __future__ import annotations

import threading
from collections.abc import Mapping
from typing import Any

from awsstage.codedeploy.errors import Interrupted, refuse
from awsstage.codedeploy.models import Deployment
from awsstage.core.world import ACCOUNT, REGION, World

EVERY = 0.3
"""Real seconds between two polls."""
MOST = 10
"""Of a group or a deployment (CodeDeploy API Reference, AlarmConfiguration)."""


def check_count(given: Mapping[str, Any] | None) -> None:
    """Raises ``AlarmsLimitExceededException`` for an alarm configuration with too many."""
    if len((given or {}).get("alarms") or ()) > MOST:
        raise refuse("AlarmsLimitExceededException", f"At most {MOST} alarms are allowed.")


def configuration(raw: Any) -> dict[str, Any]:
    """A group's alarm configuration as a dictionary, however moto keeps it."""
    if raw is None:
        return {}
    if isinstance(raw, Mapping):
        return dict(raw)
    return {
        "enabled": bool(raw.enabled),
        "ignorePollAlarmFailure": bool(raw.ignore_poll_alarm_failure),
        "alarms": list(raw.alarms),
    }


def names(alarms: Mapping[str, Any]) -> list[str]:
    """The alarms to watch; none when the configuration is not enabled."""
    if not alarms.get("enabled"):
        return []
    return [str(alarm["name"]) for alarm in alarms.get("alarms") or []]


def trouble(alarms: Mapping[str, Any]) -> str | None:
    """What speaks against going on: alarms in ALARM, or (unless ``ignorePollAlarmFailure``) alarms
    that cannot be read."""
    from moto.cloudwatch.models import cloudwatch_backends

    watched = names(alarms)
    # From moto's records, because a call of the API would cost several milliseconds a poll.
    known = dict(cloudwatch_backends[ACCOUNT][REGION].alarms)
    active = {name for name in watched if name in known and known[name].state_value == "ALARM"}
    if active:
        return f"One or more alarms have been activated: {', '.join(sorted(active))}"
    missing = sorted(set(watched) - known.keys())
    if missing and not alarms.get("ignorePollAlarmFailure"):
        return f"There is no alarm {', '.join(missing)}."
    return None


class Watch:
    """Polls until :meth:`stop`; interrupts the deployment once."""

    def __init__(self, world: World, deployment: Deployment, rollback: bool) -> None:
        self._world = world
        self._deployment = deployment
        self._rollback = rollback
        self._over = threading.Event()
        self._thread = threading.Thread(
            target=self._run, name=f"alarms-{deployment.id}", daemon=True
        )

    def start(self) -> None:
        """Poll now, raising :class:`Interrupted` for an alarm that is active; then keep polling."""
        if not names(self._deployment.alarms):
            return
        found = trouble(self._deployment.alarms)
        if found is not None:
            raise self._interruption(found)
        self._thread.start()

    def stop(self) -> None:
        """Stop polling."""
        self._over.set()

    def _run(self) -> None:
        while not self._over.wait(EVERY) and not self._world.stopping.is_set():
            found = trouble(self._deployment.alarms)
            if found is not None and not self._over.is_set():
                self._deployment.interrupt(self._interruption(found))
                return

    def _interruption(self, found: str) -> Interrupted:
        return Interrupted("ALARM_ACTIVE", found, self._rollback)
