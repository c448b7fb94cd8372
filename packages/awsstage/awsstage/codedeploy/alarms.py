"""Stops a deployment when one of its CloudWatch alarms fires.

Alarms are watched from the start until the removal of blue begins. AWS doesn't document whether
they're watched during the termination wait. The simulator watches them, because a deployment must
survive a rollback at that point. ``alarms`` is always an ``AlarmConfiguration``.
"""

import threading
from collections.abc import Mapping
from typing import Any

from awsstage.codedeploy.errors import Interrupted, refuse
from awsstage.codedeploy.models import Deployment
from awsstage.core.world import ACCOUNT, REGION, World

POLL_SECONDS = 0.3
"""Real seconds between two polls."""
MAX_ALARMS = 10
"""Per deployment group or deployment (CodeDeploy API Reference, AlarmConfiguration)."""


def check_alarm_count(alarms: Mapping[str, Any] | None) -> None:
    """Raise ``AlarmsLimitExceededException`` if the configuration has too many alarms."""
    if len((alarms or {}).get("alarms") or ()) > MAX_ALARMS:
        raise refuse("AlarmsLimitExceededException", f"At most {MAX_ALARMS} alarms are allowed.")


def normalize_alarm_configuration(raw: Any) -> dict[str, Any]:
    """Return an alarm configuration as a dictionary. moto may store it as an object or ``None``."""
    if raw is None:
        return {}
    if isinstance(raw, Mapping):
        return dict(raw)
    return {
        "enabled": bool(raw.enabled),
        "ignorePollAlarmFailure": bool(raw.ignore_poll_alarm_failure),
        "alarms": list(raw.alarms),
    }


def list_watched_alarms(alarms: Mapping[str, Any]) -> list[str]:
    """Return the names of the alarms, or an empty list if the configuration is disabled."""
    if not alarms.get("enabled"):
        return []
    return [str(alarm["name"]) for alarm in alarms.get("alarms") or []]


def find_stop_reason(alarms: Mapping[str, Any]) -> str | None:
    """Return why the alarms must stop the deployment, or ``None``. A missing alarm also stops it,
    unless ``ignorePollAlarmFailure`` is set."""
    from moto.cloudwatch.models import cloudwatch_backends

    watched = list_watched_alarms(alarms)
    # Read moto's records directly, because an API call would cost several milliseconds per poll.
    existing = dict(cloudwatch_backends[ACCOUNT][REGION].alarms)
    active = {
        name for name in watched if name in existing and existing[name].state_value == "ALARM"
    }
    if active:
        return f"One or more alarms have been activated: {', '.join(sorted(active))}"
    missing = sorted(set(watched) - existing.keys())
    if missing and not alarms.get("ignorePollAlarmFailure"):
        return f"There is no alarm {', '.join(missing)}."
    return None


class AlarmWatcher:
    """Polls a deployment's alarms in a thread, and interrupts the deployment at most once.

    ``rollback``: whether that interruption requests a rollback.
    """

    def __init__(self, world: World, deployment: Deployment, rollback: bool) -> None:
        self._world = world
        self._deployment = deployment
        self._rollback = rollback
        self._stopped = threading.Event()
        self._thread = threading.Thread(
            target=self._poll_alarms, name=f"alarms-{deployment.id}", daemon=True
        )

    def start(self) -> None:
        """Start polling, or raise :class:`Interrupted` if the alarms already require a stop."""
        if not list_watched_alarms(self._deployment.alarms):
            return
        reason = find_stop_reason(self._deployment.alarms)
        if reason is not None:
            raise self._build_interruption(reason)
        self._thread.start()

    def stop(self) -> None:
        """Stop polling."""
        self._stopped.set()

    def _poll_alarms(self) -> None:
        while not self._stopped.wait(POLL_SECONDS) and not self._world.stopping.is_set():
            reason = find_stop_reason(self._deployment.alarms)
            if reason is not None and not self._stopped.is_set():
                self._deployment.interrupt(self._build_interruption(reason))
                return

    def _build_interruption(self, reason: str) -> Interrupted:
        return Interrupted("ALARM_ACTIVE", reason, self._rollback)
