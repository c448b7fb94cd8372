"""Monitors the CloudWatch alarms that can fail a service deployment.

If any alarm is already in the ALARM state when the deployment starts, none is monitored.
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-alarm-failure.html
"""

import threading
from collections.abc import Callable
from typing import Any

import botocore.exceptions

from awsstage.core.world import World
from awsstage.ecs.deployment_configuration import Alarms

POLL_REAL_SECONDS = 0.3


class AlarmWatch:
    """Polls one deployment's alarms in a background thread."""

    def __init__(self, world: World, alarms: Alarms) -> None:
        self._world = world
        self._alarms = alarms
        self._triggered: list[str] = []
        self._status = "DISABLED"
        self._stopped = threading.Event()

    def start(self, on_alarm: Callable[[list[str]], bool]) -> None:
        """Start polling, unless an alarm is already firing. ``on_alarm`` gets the names of the
        firing alarms on each poll, until it returns true to say that it has acted on them."""
        if self._alarms.names and not self._fetch_firing_alarms():
            self._status = "MONITORING"
            name = "deployment-alarms"
            threading.Thread(
                target=self._poll_alarms, args=(on_alarm,), name=name, daemon=True
            ).start()

    def stop(self) -> None:
        """Stop polling."""
        self._stopped.set()
        if self._status == "MONITORING":
            self._status = "MONITORING_COMPLETE"

    def describe(self) -> dict[str, Any]:
        """Return the ``alarms`` field of a DescribeServiceDeployments response."""
        triggered = {"triggeredAlarmNames": self._triggered} if self._triggered else {}
        return {"status": self._status, "alarmNames": list(self._alarms.names), **triggered}

    def _poll_alarms(self, on_alarm: Callable[[list[str]], bool]) -> None:
        while not self._stopped.wait(POLL_REAL_SECONDS) and not self._world.stopping.is_set():
            firing = self._fetch_firing_alarms()
            if firing and on_alarm(firing):
                self._status = "TRIGGERED"
                self._triggered = firing
                return

    def _fetch_firing_alarms(self) -> list[str]:
        try:
            response = self._world.client("cloudwatch").describe_alarms(
                AlarmNames=list(self._alarms.names), AlarmTypes=["MetricAlarm", "CompositeAlarm"]
            )
        except botocore.exceptions.BotoCoreError:
            return []  # the simulator is stopping or too busy; the next poll retries
        alarms = [*response.get("MetricAlarms", []), *response.get("CompositeAlarms", [])]
        return sorted(alarm["AlarmName"] for alarm in alarms if alarm["StateValue"] == "ALARM")
