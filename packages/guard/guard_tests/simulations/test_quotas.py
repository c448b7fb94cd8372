"""Tests that the guard stays within AWS's rate quotas, deployment limits and payload limits.

``static`` is one service per node, and ``double`` is one service at 100/200. The fault
``bad:voter@0+60`` crashes each new voter after 60 seconds. See ``terminal.py``.

With ``outside``, another tool deploys. ``stop-first`` is one service at 66/100, and ``declared`` is
a declared server. ``world.first`` is the ``deploy`` execution. ``world.calls.made`` has each call's
operation, time (``at``) and calling function (``by``).
"""

import json
from collections import Counter

import pytest

from guard_tests.crash.world import KINDS, RollingWorld
from tests.crash.faults import read

pytestmark = pytest.mark.extended

CLUSTERS = 30
QUOTAS = {
    ("describe_services",): 20,
    ("list_tasks", "describe_tasks"): 20,
    ("get_task_protection", "update_task_protection"): 80,
    ("describe_alarms",): 9,
}
"""Requests per second for each group of calls that shares a quota (CloudWatch's "Quotas"; ECS API
Reference, "Request throttling")."""


def run_and_list_outcomes(world):
    result = world.run()
    assert (result.wrong, result.forced) == ((), "")
    return [end for name, end in result.ends.items() if name.startswith("deploy/")]


@pytest.mark.parametrize("shape", ["double", "static"])
def test_thirty_deployments_stay_within_each_quota(shape):
    world = RollingWorld(engine=f"rolling:{shape},outside")
    assert run_and_list_outcomes(world) == ["Deployed"]
    began, ended = world.first.started, world.first.stopped
    made = Counter(one.operation for one in world.calls.made if began <= one.at <= ended)
    rates = {calls: CLUSTERS * sum(made[n] for n in calls) / (ended - began) for calls in QUOTAS}
    assert {calls: rate for calls, rate in rates.items() if not 0 < rate < QUOTAS[calls]} == {}


@pytest.mark.parametrize(
    ("faults", "end"),
    [
        pytest.param("", "Deployed", id="good version"),
        pytest.param("bad:voter@0+60", "RolledBack", id="the new version crashes as a voter"),
    ],
)
def test_only_the_final_verification_reads_cloudwatch_logs(faults, end):
    world = RollingWorld(read(faults, KINDS), engine="rolling:static,outside")
    assert run_and_list_outcomes(world) == [end]
    read_by = {one.by for one in world.calls.made if one.operation == "get_log_events"}
    assert read_by <= {"VerifyOutcome", "VerifyRollback"}  # they quote an older CLI's approval


@pytest.mark.parametrize("shape", ["double", "stop-first"])
def test_bad_version_is_rolled_back_even_at_the_ecs_deployment_limit(shape):
    world = RollingWorld(read("bad:voter@0+60", KINDS), engine=f"rolling:{shape},outside")
    world.service.most_deployments = 2  # the old and the bad one, so ECS rejects a third
    assert run_and_list_outcomes(world) == ["RolledBack"]
    assert world.service.broken  # by ECS's own rollback


def add_sidecars(world):
    """Give each revision two more containers."""
    ecs = world.aws.operations["ecs"]
    describe = ecs["describe_task_definition"]

    def described(**request):
        response = describe(**request)
        for name in ("aws-for-fluent-bit", "agent"):
            image = f"amazon/{name}@sha256:{'c' * 64}"
            response["taskDefinition"]["containerDefinitions"].append(
                {"name": name, "image": image}
            )
        return response

    ecs["describe_task_definition"] = described


def estimate_size_on_aws(data):
    """Return the payload's size, allowing for the longer IDs of real tasks and deployments."""
    text = json.dumps(data, separators=(",", ":"))
    return len(text) + 66 * text.count('"arn:10.') + 17 * text.count('"ecs-svc/')


def count_throttled_calls(calls, rate, burst=100):
    """Count the calls for which a token bucket is empty."""
    tokens, last, count = burst, 0.0, 0
    for call in calls:
        tokens, last = min(burst, tokens + (call.at - last) * rate), call.at
        count += tokens < 1
        tokens -= tokens >= 1
    return count


@pytest.mark.slow
@pytest.mark.parametrize("apart", [0.0, 1.0])
def test_thirty_services_are_rolled_back_within_the_data_limit_and_the_quotas(apart, monkeypatch):
    # `apart` is the delay between the tool's updates of two services.
    monkeypatch.setattr("guard_tests.crash.world.APART_SECONDS", apart)
    world = RollingWorld(
        read("bad:voter@0+20", KINDS), 30, engine="rolling:static,declared,outside"
    )
    add_sidecars(world)
    sizes, call = [], world.functions.call
    world.functions.call = lambda state, data: (
        sizes.append(estimate_size_on_aws(data)) or call(state, data)
    )
    assert run_and_list_outcomes(world) == ["RolledBack"]
    share_of_limit = max(sizes) / (256 * 1024)  # Step Functions' payload limit
    assert 0.25 < share_of_limit < 0.52  # leave about half for larger task definitions
    for operations, rate in QUOTAS.items():
        assert (
            count_throttled_calls(
                (one for one in world.calls.made if one.operation in operations), rate
            )
            == 0
        )
