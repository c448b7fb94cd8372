"""Works out which version each alarm measures, and which alarms stopped a deployment.

The colour in an alarm's name is that of a target group. The two groups swap roles with every
deployment, so the ``blue`` alarms measure the new version half of the time.
"""

import re
from collections.abc import Iterable
from dataclasses import replace

from quorumshift.domain.deployment.progress import (
    Alarm,
    Deployment,
    EndedBy,
    MeasuredVersion,
    TargetGroups,
)

_CLAUSES: dict[str, str] = {
    MeasuredVersion.OLD: " on the old version",
    MeasuredVersion.NEW: " on the new version",
}


def assign_versions(alarms: Iterable[Alarm], groups: TargetGroups) -> tuple[Alarm, ...]:
    """Return the alarms, each with the version that runs in its target group."""
    return tuple(replace(alarm, measures=_find_version(alarm, groups)) for alarm in alarms)


def _find_version(alarm: Alarm, groups: TargetGroups) -> MeasuredVersion:
    if not alarm.target_group or groups.old == groups.new:
        return MeasuredVersion.UNKNOWN
    versions = {groups.old: MeasuredVersion.OLD, groups.new: MeasuredVersion.NEW}
    return versions.get(alarm.target_group, MeasuredVersion.UNKNOWN)


def add_version_clause(name: str, measures: str) -> str:
    """Return a phrase such as ``orders-blue-response-time on the new version``, or only the name if
    the version is unknown."""
    return name + _CLAUSES.get(measures, "")


def list_triggered_alarms(alarms: Iterable[Alarm], deployment: Deployment) -> list[Alarm]:
    """Return the alarms that count against the deployment.

    An alarm for which the engine stopped the deployment may have cleared before the next poll.
    CodeDeploy names that alarm only in its error message.
    """
    message = deployment.message if deployment.ended_by is EndedBy.ALARM else ""
    return [
        alarm
        for alarm in alarms
        if (alarm.firing and not deployment.ignores(alarm.name)) or mentions(message, alarm.name)
    ]


def mentions(message: str, alarm_name: str) -> bool:
    """Whether the message contains this name, and not just a longer name that includes it."""
    return re.search(rf"(?<![^\s,<]){re.escape(alarm_name)}(?=[,>]|\.?(\s|$))", message) is not None
