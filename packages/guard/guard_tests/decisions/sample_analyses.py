"""Provides the analysis of a three-node cluster, for tests that need no ECS services."""

from dataclasses import replace

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from tests.domain.cluster_builder import cluster
from tests.domain.handover.model.worlds import ETCD

FAR_FUTURE = 10**6


def build_analysis(down=(), membership=MemberListSource.CONFIRMED, **changes):
    """Analyse the locked voters b1 to b3. b1 leads, so b2 is replaced first.

    ``changes`` maps an address to that node's fields, where ``says`` overrides its reported status.
    """

    def apply_overrides(node):
        fields = {"locked_until": FAR_FUTURE, **changes.get(node.address, {})}
        status_fields = fields.pop("says", {})
        return replace(node, report=node.report and replace(node.report, **status_fields), **fields)

    observation = cluster(down=down, membership=membership)
    return analyse_cluster(
        replace(observation, nodes=tuple(map(apply_overrides, observation.nodes))), ETCD, Policy()
    )
