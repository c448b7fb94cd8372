"""Classifies the alarms that a Raft server raises itself, such as etcd's ``NOSPACE``.

These aren't CloudWatch alarms. A member's report has each of them as a description that starts with
``alarm KIND of member ID``. That wording is fixed, because running executions and the guard store
it. This is the only module that parses it.
"""

import re
from enum import StrEnum

from quorumshift.domain.cluster.observation import ClusterObservation

_NO_SPACE = re.compile(r"alarm NOSPACE(?: of member (\d+)|$)")


class AlarmKind(StrEnum):
    """What a server's alarm means."""

    NO_SPACE = "noSpace"
    """The database has reached its quota. The data is intact, and members can still join."""
    OTHER = "other"
    """Anything else, including corrupt data and alarms that this release doesn't know."""


def classify_alarm(description: str) -> AlarmKind:
    """Return the kind of an entry in ``MemberStatus.alarms``."""
    return AlarmKind.NO_SPACE if _NO_SPACE.match(description) else AlarmKind.OTHER


def find_alarm_kinds(cluster: ClusterObservation) -> frozenset[AlarmKind]:
    """Return the kinds of the alarms that the voters report."""
    reports = (node.report for node in cluster.voters if node.report)
    return frozenset(classify_alarm(alarm) for report in reports for alarm in report.alarms)


def find_full_members(cluster: ClusterObservation) -> frozenset[str]:
    """Return the Raft IDs of the members that raised a ``NO_SPACE`` alarm. Some may have left the
    cluster since. An alarm that names no member is attributed to the voter that reports it."""
    reports = (node.report for node in cluster.voters if node.report)
    return frozenset(
        match[1] or report.raft_id
        for report in reports
        for match in map(_NO_SPACE.match, report.alarms)
        if match
    )
