"""The CloudWatch alarms of a service deployment: one that fires is a failure.

An alarm that is in ALARM already when the deployment starts switches the watch off.
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-alarm-failure.html
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any

import botocore.exceptions

from awsstage.core.world import World
from awsstage.ecs.deployment_configuration import Alarms

EVERY = 0.3
"""Real seconds between two polls."""


class AlarmWatch:
    """That of one deployment."""

    def __init__(self, world: World, alarms: Alarms) -> None:
        self._world = world
        self._alarms = alarms
        self._triggered: list[str] = []
        self._status = "DISABLED"
        self._over = threading.Event()

    def start(self, fires: Callable[[list[str]], bool]) -> None:
        """Poll from now on. ``fires(names)`` says whether it could make use of that; if not, it is
        called again."""
        if self._alarms.names and not self._in_alarm():
            self._status = "MONITORING"
            name = "deployment-alarms"
            threading.Thread(target=self._run, args=(fires,), name=name, daemon=True).start()

    def stop(self) -> None:
        """Stop polling."""
        self._over.set()
        if self._status == "MONITORING":
            self._status = "MONITORING_COMPLETE"

    def describe(self) -> dict[str, Any]:
        """As DescribeServiceDeployments answers it."""
        triggered = {"triggeredAlarmNames": self._triggered} if self._triggered else {}
        return {"status": self._status, "alarmNames": list(self._alarms.names), **triggered}

    def _run(self, fires: Callable[[list[str]], bool]) -> None:
        while not self._over.wait(EVERY) and not self._world.stopping.is_set():
            ringing = self._in_alarm()
            if ringing and fires(ringing):
                self._status, self._triggered = "TRIGGERED", ringing
                return

    def _in_alarm(self) -> list[str]:
        try:
            found = self._world.client("cloudwatch").describe_alarms(
                AlarmNames=list(self._alarms.names), AlarmTypes=["MetricAlarm", "CompositeAlarm"]
            )
        except botocore.exceptions.BotoCoreError:
            return []  # the stage ends, or is too busy; the next poll retries
        alarms = [*found.get("MetricAlarms", []), *found.get("CompositeAlarms", [])]
        return sorted(one["AlarmName"] for one in alarms if one["StateValue"] == "ALARM")
