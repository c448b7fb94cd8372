"""What ``plan`` lists is what the functions call. The same against real processes, where nothing
is built and nothing scales: tests/rehearsal/test_every_verb.py."""

from __future__ import annotations

import pytest

from quorumshift.adapters.raft.dialects import dialect
from quorumshift.domain.cluster.look import look_from
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.calls import changes
from quorumshift.domain.handover.prospect import look_ahead
from tests.crash.faults import read
from tests.crash.recording import reads
from tests.crash.world import World


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_a_commit_is_deployed_to_a_service_that_scales(engine: str) -> None:
    world = World(read("build@0 events@0"), engine=engine)
    world.run()
    seen = next(one.value for one in world.functions.invocations if one.state == "Observe")
    found = look_ahead(
        look_from(seen).cluster, Colour.GREEN, dialect("etcd"), world.settings.policy
    )
    listed = changes(found.plan.path, by_ecs=engine == "ecs", builds=True, saves=False, asks=False)
    by_lambda = set() if engine == "ecs" else {"lambda:invokefunction"}  # the hooks' destination
    assert {call.lower() for one in listed for call in one.calls} == by_lambda | {
        f"{call.api}:{call.operation}".replace("_", "").replace("stepfunctions", "states")
        for call in world.calls.made
        if not reads(call.operation)
    }


def test_what_only_some_services_do() -> None:
    least = changes((), by_ecs=True, builds=False, saves=False, asks=False)
    most = changes((), by_ecs=True, builds=True, saves=True, asks=True)
    assert [(one.calls, bool(one.only_if)) for one in most if one not in least] == [
        (("codebuild:StartBuild",), True),
        (("s3:PutObject",), False),
        (("lambda:InvokeFunction",), False),
    ]
