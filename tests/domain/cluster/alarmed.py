"""Builds an observation of an etcd cluster that has alarms."""

from dataclasses import replace

from quorumshift.servers.etcd.view import parse_status
from tests.domain.handover.model.worlds import BLUE, VOTER, N, observe

NOSPACE, CORRUPT = "memberID:7 alarm:NOSPACE ", "memberID:7 alarm:CORRUPT "


def observe_with_errors(*errors):
    """Return a healthy cluster whose members all have these errors in their etcd status."""
    status = parse_status("a", {"header": {"member_id": "1"}, "errors": list(errors)}, None)
    cluster = observe((N(BLUE, VOTER, leads=True), N(BLUE, VOTER), N(BLUE, VOTER)), 3)
    nodes = (
        replace(node, report=replace(node.report, alarms=status.report.alarms))
        for node in cluster.nodes
    )
    return replace(cluster, nodes=tuple(nodes))
