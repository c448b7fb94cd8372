"""What the doctor says of the Raft cluster."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorumshift.doctor.checks import Checklist
from quorumshift.doctor.diagnose import CheckState, Fact
from quorumshift.doctor.raft import check_nodes, raft
from quorumshift.doctor.stage import Stage
from quorumshift.domain.cluster.observation import ClusterObservation, Membership
from quorumshift.domain.cluster.state import ClusterState
from tests.domain.cluster_builder import cluster
from tests.domain.doctor.fit_account import EXPECTED, fit
from tests.domain.doctor.pages import case, compare
from tests.domain.doctor.spoilt import function


def seen(found: ClusterObservation, busy: str = "") -> dict[str, Any]:
    return {"seen": Fact(ClusterState(found, stopped=False, busy=busy))}


def test_the_cluster_is_judged_as_a_deployment_would_judge_it() -> None:
    local = replace(cluster(membership=Membership.LOCAL), unknown=("No quorum answers.",))
    unable = replace(EXPECTED, dialect=replace(EXPECTED.dialect, removal=False))
    late = cluster(green="xyz", voters=["b1", *"xyz"], leader="x")
    locked = (replace(one, locked_until=1e5) if one.address in "xyz" else one for one in late.nodes)
    cases = {
        "one step is left": case(seen(replace(late, nodes=tuple(locked)))),
        "green lacks tasks": case(seen(cluster(green=["g1"]))),
        "Observe is gone": case(function("app-observe", Fact()) | {"seen": Fact()}),
        "no functions": case({"functions": {}, "seen": Fact()}),
        "no nodes": case(seen(cluster(blue=()))),
        "a deployment has just begun": case(seen(cluster(green=["g1"]), busy="d-1")),
        "a list that is not confirmed": case(seen(local)),
        "two nodes are silent": case(seen(cluster(down=["b2", "b3"]))),
        "five nodes, one is silent": case(seen(cluster(blue="abcde", down="e"))),
        "members cannot be removed": (unable, fit()),
        "one task is wanted": case(seen(replace(cluster(), desired=1))),
        "a deployment has no hooks": case(
            {"seen": Fact(ClusterState(cluster(), False, unguarded="d-1")), "active": Fact("d-1")}
        ),
        "snapshots": case({"snapshots": Fact(True)}, raft={"snapshot_days": 1}),
    }
    compare(raft, cases)


def test_a_node_may_not_be_silent_without_a_reason() -> None:
    checks = Checklist("nodes")
    check_nodes(checks, cluster(down=["b3"]))
    assert checks.group().state is CheckState.NG


def test_locks_that_must_be_renewed_first_do_not_make_a_handover_impossible() -> None:
    found = cluster()
    nodes = tuple(replace(one, locked_until=found.at + 60) for one in found.nodes)
    checks = raft(EXPECTED, fit(**seen(replace(found, nodes=nodes))), Stage("", "")).checks
    assert [one.name for one in checks if one.state is not CheckState.OK] == ["guard"]
