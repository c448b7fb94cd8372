"""Finds two problems for ``status`` that the cluster's own state doesn't show: alerts that reach
nobody, and the reason why new tasks form no cluster.

The ``check`` functions take the status with its summary, and return the keys to add or replace.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.cli.service import Service
from quorumshift.doctor.formation import Unformed, find_unformed
from quorumshift.doctor.notifications import count_subscriptions
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.reconciler.gaps import MEMBERSHIP_UNKNOWN
from quorumshift.report.nodes import NodeRow
from quorumshift.report.status_summary import find_first_command

_READ_SECONDS = 3
"""The rest of the status must not wait for an AWS service that is down."""


def check_recipients(service: Service, status: Mapping[str, Any]) -> dict[str, Any]:
    """Report a topic without a confirmed subscriber. The advice for any other problem comes first.

    Outside production, that is a problem only if someone is meant to be subscribed.
    """
    configuration, topic = service.configuration, service.names.topic
    notifications = configuration.notifications
    try:
        with readable_errors(service.names):
            sns = service.client("sns", _READ_SECONDS)
            confirmed, pending = count_subscriptions(sns, service.account.arn("sns", topic))
    except ObservationFailed as error:
        return {"alerts": f"cannot tell whether anyone receives them: {error}"}
    is_wanted = pending or notifications.email or notifications.slack_secret
    if confirmed or not (is_wanted or configuration.environment.is_kept):
        return {}
    if pending:
        fix = f"follow the link that SNS sent to {notifications.email or 'the subscriber'}"
    elif is_wanted or notifications.topic:  # SNS deletes a subscription that nobody confirms
        fix = f"subscribe to the SNS topic {topic}"
    else:
        fix = "set notifications.email, and update the stacks"
    problem = {"alerts": f"NO ONE receives them: the topic {topic} has no confirmed subscriber"}
    if status["next"] != "nothing":
        return problem
    return {**problem, "next": f"{fix}, so that alerts reach someone"}


def check_formation(
    service: Service, status: Mapping[str, Any], nodes: Sequence[NodeRow]
) -> dict[str, Any]:
    """Add the logs of tasks that have no cluster. If they never had one, the usual advice about the
    network and about ``recover`` would be misleading, so replace it."""
    if (unformed := read_unformed(service, nodes)) is None:
        return {}
    logs = {"taskLogs": list(unformed.log)}
    if not unformed.is_new:
        return logs
    advice = "read the tasks' logs below. If they show no error, run `quorumshift doctor`"
    explained = {"cause": unformed.cause.capitalize(), "fix": advice}
    gaps = [gap | explained if gap["code"] == MEMBERSHIP_UNKNOWN else gap for gap in status["gaps"]]
    return {**logs, "gaps": gaps, "next": advice, "nextCommand": find_first_command(advice)}


def read_unformed(service: Service, nodes: Sequence[NodeRow]) -> Unformed | None:
    """Read the tasks' logs, if none of these nodes is a member of a cluster."""
    if any(node.standing is not RaftRole.NON_MEMBER for node in nodes):
        return None
    tasks = [node.task for node in nodes if node.task]
    return find_unformed(
        lambda name: service.client(name, _READ_SECONDS), service.configuration, tasks
    )
