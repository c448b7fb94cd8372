"""The toy's own check for ``quorumshift doctor``."""

from quorumshift.doctor.checks import check


@check("voters")
def check_replicas(checks, expected, _facts, _pending):
    replicas = expected.raft.options.replicas
    checks.require(replicas > 1, "replicas", str(replicas), "raise raft.toy.replicas")
