"""TODO"""

from dataclasses import replace

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from tests.domain.cluster_builder import cluster
from tests.domain.handover.model.worlds import ETCD

LATER = 10**6


def facts(down=(), membership=MemberListSource.CONFIRMED, **changes):
    """Three locked voters, of which b1 leads, so b2 is next. ``changes``: address → its fields."""

    def changed(node):
        fields = {"locked_until": LATER, **changes.get(node.address, {})}
        says = fields.pop("says", {})
        return replace(node, report=node.report and replace(node.report, **says), **fields)

    seen = cluster(down=down, membership=membership)
    return analyse_cluster(replace(seen, nodes=tuple(map(changed, seen.nodes))), ETCD, Policy())
