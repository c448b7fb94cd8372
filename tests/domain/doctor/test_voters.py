"""What the doctor says of all that can cost the quorum between deployments."""

from __future__ import annotations

from typing import Any

from quorumshift.doctor.diagnose import Fact
from quorumshift.doctor.voters import voters
from quorumshift.domain.cluster.state import ClusterState
from tests.domain.cluster_builder import cluster
from tests.domain.doctor import spoilt
from tests.domain.doctor.fit_account import spread
from tests.domain.doctor.pages import case, compare


def zones(*names: str, busy: str = "") -> dict[str, Any]:
    return {"seen": Fact(ClusterState(spread(*names), stopped=False, busy=busy))}


def test_a_quorum_must_outlive_a_zone_spot_rebalancing_and_scaling() -> None:
    cases = {
        "zones in another order": case(zones("zone-2", "zone-1", "zone-0")),
        "one zone is not known": case(zones("a", "a", "")),
        "no voters": case({"seen": Fact(ClusterState(cluster(blue=()), stopped=False))}),
        "a deployment runs": case(zones("a", "a", "b") | {"active": Fact("d-1")}),
        "a deployment has just begun": case(zones("a", "a", "b", busy="d-2")),
        "Spot, and no task set": case(spoilt.service(sets=(), providers={"FARGATE_SPOT": 1})),
        "rebalancing is not told": case(spoilt.service(rebalancing="")),
        "no locks, no rebalancing": case(
            spoilt.service(rebalancing="DISABLED"), raft={"reconcile": False}
        ),
        "scaling is only configured": case(
            {"scaling": Fact()}, scaling={"enabled": True, "minimum": 5}
        ),
        "adopted, with too few tasks": case({"scaling": Fact(2)}, adopt={"service": True}),
    }
    for path in ("/health", "/health?serializable=true", "/livez"):
        cases[f"etcd's {path}"] = case({}, service={"health_port": 2379, "health_path": path})
    compare(voters, cases)
