"""Tests that voters that share an Availability Zone are replaced at most once a day."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from quorumshift.adapters.aws.stepfunctions.sequence import StepFunctionsSequence
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.maintenance.plan import Circumstances, Placement
from quorumshift.registry import server_kind
from quorumshift.usecases.repairs.maintenance import Maintainer, build_redeploy_request
from tests.adapters.aws.api import Api
from tests.domain.cluster_builder import cluster

NOW = 1_800_000_000.0


def hours_ago(hours):
    return datetime.fromtimestamp(NOW - hours * 3600, UTC)


def run_maintenance_after(*executions):
    """Run maintenance with two voters in one zone, and return the deployment requests that it
    starts.

    ``executions`` are the earlier ones as (name, status, hours ago), newest first. Maintenance
    names its own ``due-*``.
    """
    listed = [
        {"executionArn": f"arn:{name}", "stateMachineArn": "arn", "name": name, "status": status}
        | {"startDate": hours_ago(hours + 0.1), "stopDate": hours_ago(hours)}
        for name, status, hours in executions
    ]
    step_functions = Api(
        "stepfunctions",
        list_executions=lambda **asked: {"executions": [] if "statusFilter" in asked else listed},
        start_execution={"executionArn": "arn:new", "startDate": hours_ago(0)},
    )
    observation = cluster(at=NOW)
    nodes = [replace(node, zone=zone) for node, zone in zip(observation.nodes, "aab", strict=True)]
    journal = SimpleNamespace(newest_first=lambda since=0: iter(()), write=lambda _: None)
    placements = [Placement(node.task, "sample", 0, unbalanced=True) for node in nodes]
    maintainer = Maintainer(
        name="sample",
        home=None,
        tasks=SimpleNamespace(placements=lambda: placements),
        notices=journal,
        plans=journal,
        deploys=StepFunctionsSequence(step_functions, "arn"),
        configured=lambda: Circumstances(enabled=True),
        notifier=None,
        sent=SimpleNamespace(was_sent=lambda _: True),
        clock=SimpleNamespace(now=lambda: NOW),
    )
    etcd = server_kind("etcd").full_capabilities
    analysis = analyse_cluster(replace(observation, nodes=tuple(nodes)), etcd, Policy())
    maintainer.run(analysis, build_redeploy_request, busy=False)
    return [json.loads(call["input"]) for call in step_functions.asked("start_execution")]


@pytest.mark.parametrize("ending", ["SUCCEEDED", "FAILED"])
@pytest.mark.parametrize("since", [(), [("release-42", "FAILED", 0.5)]], ids=["last", "earlier"])
@pytest.mark.parametrize(("hours", "count"), [(1, 0), (23, 0), (25, 1)])
def test_zone_rebalancing_is_not_repeated_within_24_hours_despite_other_deployments(
    ending, since, hours, count
):
    """The last rebalancing ended ``hours`` ago, ``since`` lists the executions after it, and
    ``count`` is the expected number of new deployments."""
    requests = run_maintenance_after(*since, ("due-1", ending, hours))
    assert ["same Availability Zone" in one["description"] for one in requests] == [True] * count
