"""What ``plan`` lists is what the functions call. The same against real processes, where nothing
is built and nothing scales: tests/rehearsal/test_every_verb.py."""

from __future__ import annotations

import pytest

from quorumshift import registry
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import parse_cluster_state
from quorumshift.domain.handover.calls import changes
from quorumshift.domain.handover.planner import goal_for, plan
from quorumshift.domain.handover.prospect import preview_handover
from quorumshift.function_specs import END_THE_LEADER
from quorumshift.registry import server_kind
from tests.crash.faults import read
from tests.crash.recording import reads
from tests.crash.world import World
from tests.domain.strategies import fleet


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_a_commit_is_deployed_to_a_service_that_scales(engine: str) -> None:
    world = World(read("build@0 events@0"), engine=engine)
    world.run()
    seen = next(one.value for one in world.functions.invocations if one.state == "Observe")
    found = preview_handover(
        parse_cluster_state(seen).cluster,
        Colour.GREEN,
        server_kind("etcd").capabilities(),
        world.settings.policy,
    )
    listed = changes(found.plan.path, registry.engine(engine), builds=True, saves=False, asks=False)
    by_lambda = set() if engine == "ecs" else {"lambda:invokefunction"}  # the hooks' destination
    assert {call.lower() for one in listed for call in one.calls} == by_lambda | {
        f"{call.api}:{call.operation}".replace("_", "").replace("stepfunctions", "states")
        for call in world.calls.made
        if not reads(call.operation)
    }


def test_what_only_some_services_do() -> None:
    least = changes((), registry.engine("ecs"), builds=False, saves=False, asks=False)
    most = changes((), registry.engine("ecs"), builds=True, saves=True, asks=True)
    assert [(one.calls, bool(one.only_if)) for one in most if one not in least] == [
        (("codebuild:StartBuild",), True),
        (("s3:PutObject",), False),
        (("lambda:InvokeFunction",), False),
    ]


def test_a_raft_that_lacks_calls_is_not_asked_for_them() -> None:
    seen, raft = fleet(4, 4), server_kind("http").capabilities(("learners", "transfer"))
    path = plan(seen, goal_for(seen, Colour.GREEN), raft, Policy()).path
    listed = changes(path, registry.engine("ecs"), builds=False, saves=False, asks=False)
    assert [one.calls for one in listed[-4:-2]] == [
        ("states:StartExecution", "raft:admit", "raft:remove"),
        END_THE_LEADER["Act"],
    ]
