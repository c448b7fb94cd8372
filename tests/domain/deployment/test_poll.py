"""Tests the decision and the metrics that follow each poll of a blue/green deployment.

The decision is ``wait`` (keep polling), ``danger`` (stop the deployment), ``failed`` (it has
already ended) or ``succeeded``. In a poll, ``at`` is the clock time and ``waited`` is how long the
state machine has waited, both in seconds. The handover runs in the AfterAllowTraffic stage.
``cluster()`` is an observation of the healthy blue voters b1 to b3, and g1, g2 and so on are green
tasks (see tests/domain/cluster_builder.py).
"""

import json
import re
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.health import assess_health
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    TRAFFIC,
    add_approval_request,
    build_approval_decision,
    build_handover_approval_request,
)
from quorumshift.domain.deployment.budgets import (
    MAX_FAILED_POLLS,
    build_failed_poll_counters,
)
from quorumshift.domain.deployment.poll import (
    DeploymentDecision,
    DeploymentObservation,
    add_assessment,
    assess_deployment,
    build_poll_metrics,
    failure_limit,
)
from quorumshift.domain.deployment.progress import (
    Alarm,
    Deployment,
    DeploymentStage,
    DeploymentStatus,
    EndedBy,
    HookResult,
    StageStatus,
    TaskFailure,
    Traffic,
)
from quorumshift.domain.deployment.stop_records import build_preemption_record
from quorumshift.domain.execution_state import CaughtError, DeployState
from quorumshift.domain.serialization import from_json, to_json
from tests.domain.cluster_builder import cluster
from workflows.rendered import machine

POLICY = Policy(stabilisation_seconds=2, settle_deadline_seconds=10)
RUNNING = Deployment(
    "d-1",
    DeploymentStatus.RUNNING,
    (
        DeploymentStage("BeforeInstall", StageStatus.DONE),
        DeploymentStage("AllowTraffic", StageStatus.RUNNING),
    ),
    Traffic(70, 30),
)
TASK_FAILURE = TaskFailure("arn:t", "Essential container in task exited", 1)


def build_poll(**changes: Any) -> DeploymentObservation:
    """Build a poll of a running deployment and a healthy cluster."""
    healthy = cluster()
    base = DeploymentObservation(
        at=1000.0,
        waited=15,
        deadline=3600,
        deployment=RUNNING,
        cluster=healthy,
        verdict=assess_health(healthy, POLICY),
    )
    return replace(base, **changes)


def build_unhealthy_poll(at: float = 1000.0, **changes: Any) -> DeploymentObservation:
    """Build a poll at which two of the three voters are down."""
    broken = cluster(down=("b2", "b3"), at=at)
    return build_poll(at=at, cluster=broken, verdict=assess_health(broken, POLICY), **changes)


def assess_polls(*polls: DeploymentObservation) -> DeploymentObservation:
    """Assess the polls in order, and return the last one with its assessment."""
    previous = None
    for poll in polls:
        previous = add_assessment(poll, previous, POLICY)
    assert previous is not None
    return previous


def get_decision_and_error(poll: DeploymentObservation) -> tuple[str, str]:
    assert poll.assessment is not None
    return poll.assessment.decision.value, poll.assessment.error


def test_polling_continues_while_a_healthy_deployment_runs() -> None:
    assert get_decision_and_error(assess_polls(build_poll())) == ("wait", "")


def test_success_takes_precedence_over_an_unhealthy_cluster_and_the_deadline() -> None:
    ended = replace(RUNNING, progress=DeploymentStatus.SUCCEEDED)
    assert (
        assess_deployment(build_unhealthy_poll(deployment=ended, waited=9999), POLICY).decision
        is DeploymentDecision.SUCCEEDED
    )


@pytest.mark.parametrize(("desired", "limit"), [(1, 3), (3, 3), (6, 3), (7, 4), (9, 5)])
def test_task_failure_limit_is_half_the_desired_count_but_at_least_three(
    desired: int, limit: int
) -> None:
    assert failure_limit(desired) == limit


def test_deployment_is_stopped_after_three_green_tasks_fail() -> None:
    assert get_decision_and_error(assess_polls(build_poll(failures=(TASK_FAILURE,) * 2))) == (
        "wait",
        "",
    )
    look = assess_polls(build_poll(failures=(TASK_FAILURE,) * 3))
    assert get_decision_and_error(look) == ("danger", "TasksDoNotStart")
    assert look.assessment is not None
    assert "Essential container in task exited, exit code 1" in look.assessment.cause


def test_deployment_is_stopped_at_its_deadline() -> None:
    look = assess_polls(build_poll(waited=3600))
    assert get_decision_and_error(look) == ("danger", "DeadlinePassed")
    assert look.assessment is not None
    assert "during AllowTraffic, with 30% of traffic on green" in look.assessment.cause


def test_deployment_is_stopped_if_the_cluster_is_unhealthy_for_the_stabilisation_time() -> None:
    assert get_decision_and_error(assess_polls(build_unhealthy_poll(1000))) == ("wait", "")
    assert get_decision_and_error(
        assess_polls(build_unhealthy_poll(1000), build_unhealthy_poll(1001))
    ) == ("wait", "")
    assert get_decision_and_error(
        assess_polls(build_unhealthy_poll(1000), build_unhealthy_poll(1003))
    ) == ("danger", "ClusterInDanger")


def build_poll_after_handover(left: int) -> DeploymentObservation:
    """Build a poll at which green votes, g1 has just died, and ``left`` blue tasks still run."""
    green = ("g1", "g2", "g3")
    observation = cluster(("b1", "b2", "b3")[:left], green, voters=green, down=("g1",))
    observation = replace(observation, desired=3)
    done = replace(RUNNING, stages=(DeploymentStage("AfterAllowTraffic", StageStatus.DONE),))
    return build_poll(
        deployment=done, cluster=observation, verdict=assess_health(observation, POLICY)
    )


def test_only_the_deadline_stops_a_deployment_once_most_blue_tasks_are_gone() -> None:
    """A rollback would return the votes to tasks that no longer exist."""
    ringing = (Alarm("5xx", firing=True, reason="so"),)

    def later(look: DeploymentObservation) -> tuple[str, str]:
        look = replace(look, alarms=ringing, failures=(TASK_FAILURE, TASK_FAILURE, TASK_FAILURE))
        return get_decision_and_error(assess_polls(look, replace(look, at=1060.0, waited=120)))

    assert (
        later(build_poll_after_handover(left=1))
        == later(build_poll_after_handover(left=0))
        == ("wait", "")
    )
    assert (
        later(build_poll_after_handover(left=2))[0]
        == later(build_poll_after_handover(left=3))[0]
        == "danger"
    )
    late = assess_polls(replace(build_poll_after_handover(left=1), waited=3600))
    assert get_decision_and_error(late) == ("danger", "DeadlinePassed")


def test_an_ignored_alarm_does_not_stop_the_rollout() -> None:
    ringing = (Alarm("slow", True, "2 datapoints over 1.0"),)
    ignored = replace(build_poll().deployment, ignores_alarms=True)
    looks = [
        build_poll(waited=waited, alarms=ringing, deployment=ignored) for waited in (15, 30, 300)
    ]
    assert get_decision_and_error(assess_polls(*looks)) == ("wait", "")
    assert assess_polls(*looks).alarms == ringing


def test_a_healthy_poll_resets_the_unhealthy_timer() -> None:
    assert get_decision_and_error(
        assess_polls(build_unhealthy_poll(1000), build_poll(at=1001), build_unhealthy_poll(1003))
    ) == ("wait", "")


def test_an_election_is_only_waited_for_until_the_settle_deadline() -> None:
    def election(at: float) -> DeploymentObservation:
        voting = cluster(at=at, leader="nobody")
        return build_poll(at=at, cluster=voting, verdict=assess_health(voting, POLICY))

    assert get_decision_and_error(assess_polls(election(1000), election(1009))) == ("wait", "")
    assert get_decision_and_error(assess_polls(election(1000), election(1010))) == (
        "danger",
        "ClusterInDanger",
    )


def test_during_the_handover_the_cluster_may_be_unhealthy_for_longer() -> None:
    moving = replace(RUNNING, stages=(DeploymentStage("AfterAllowTraffic", StageStatus.RUNNING),))
    looks = [
        build_unhealthy_poll(1000, deployment=moving),
        build_unhealthy_poll(1005, deployment=moving),
        build_unhealthy_poll(1010, deployment=moving),
    ]
    assert get_decision_and_error(assess_polls(*looks[:2])) == ("wait", "")
    assert get_decision_and_error(assess_polls(*looks)) == ("danger", "ClusterInDanger")


@pytest.mark.parametrize(
    ("changes", "error"),
    [
        ({"alarms": (Alarm("slow", True, "2 datapoints over 1.0"),)}, "AlarmRang"),
        ({"checks": (HookResult("AfterInstall", False, "no"),)}, "CheckFailed"),
    ],
)
def test_engine_gets_a_minute_to_react_to_an_alarm_or_failed_hook_before_the_stop(
    changes: dict[str, Any], error: str
) -> None:
    looks = [build_poll(waited=waited, **changes) for waited in (15, 30, 45, 60, 75)]
    assert get_decision_and_error(assess_polls(*looks[:4])) == ("wait", "")
    assert get_decision_and_error(assess_polls(*looks)) == ("danger", error)


def test_handover_approval_times_out_after_15_minutes_unless_approved_or_rejected() -> None:
    """The timeout is measured by the clock and by the time waited, whichever expires first."""
    asked = build_poll(
        checks=(build_handover_approval_request("hook-2", 1000),), at=1000, waited=60, deadline=9000
    )
    assert get_decision_and_error(assess_polls(asked, replace(asked, at=1899, waited=959))) == (
        "wait",
        "",
    )
    yes, no = (
        build_approval_decision(HANDOVER, approved=each, who="ada") for each in (True, False)
    )
    for late in (replace(asked, at=1900), replace(asked, waited=960)):
        assert get_decision_and_error(assess_polls(asked, late)) == ("danger", "NotApproved")
        assert get_decision_and_error(
            assess_polls(asked, replace(late, checks=(*late.checks, yes)))
        ) == ("wait", "")
    assert get_decision_and_error(
        assess_polls(assess_failed_deployment(EndedBy.CHECK, checks=(*asked.checks, no)))
    ) == (
        "failed",
        "Rejected",
    )


def assess_failed_deployment(by: EndedBy, **changes: Any) -> DeploymentObservation:
    stopped = replace(RUNNING, progress=DeploymentStatus.FAILED, ended_by=by, message="said (CODE)")
    return assess_polls(build_poll(deployment=stopped, **changes))


def test_a_replaced_deployment_fails_with_the_id_of_its_replacement() -> None:
    look = assess_polls(
        build_poll(
            deployment=replace(RUNNING, progress=DeploymentStatus.STOPPED, replaced_by="d-9")
        )
    )
    assert get_decision_and_error(look) == ("failed", "ReplacedByAnother")
    assert look.assessment is not None
    assert "d-9, which quorumshift did not start" in look.assessment.cause


def test_each_way_a_deployment_can_fail_has_an_error_a_cause_and_advice() -> None:
    said_no = HookResult("AfterInstall", False, "RuntimeError: boom")
    asked = add_approval_request(HookResult("AfterAllowTestTraffic", True, "Fine."), "hook-1")
    rejected = build_approval_decision(TRAFFIC, approved=False, who="ada", comment="too red")
    ringing = Alarm("slow", True, "2 datapoints over 1.0")
    room = build_preemption_record("two", "ada", "image v2")
    for look, error, says in (
        (
            assess_failed_deployment(EndedBy.CHECK, checks=(said_no,)),
            "CheckFailed",
            "RuntimeError: boom",
        ),
        (
            assess_failed_deployment(EndedBy.CHECK, checks=(asked,)),
            "NotApproved",
            "received no production traffic",
        ),
        (
            assess_failed_deployment(EndedBy.CHECK, checks=(asked, rejected)),
            "Rejected",
            "rejected by ada: too red",
        ),
        (
            assess_failed_deployment(EndedBy.REQUEST, checks=(asked,)),
            "StoppedByRequest",
            "stopped manually",
        ),
        (
            assess_failed_deployment(EndedBy.ALARM, alarms=(ringing,)),
            "AlarmRang",
            "2 datapoints over 1.0",
        ),
        (
            assess_failed_deployment(EndedBy.REQUEST, checks=(said_no,)),
            "StoppedByRequest",
            "stopped manually",
        ),
        (
            assess_failed_deployment(EndedBy.REQUEST, checks=(said_no, room)),
            "StoppedForAnother",
            "execution two",
        ),
        (assess_failed_deployment(EndedBy.ENGINE, checks=(asked,)), "RolloutFailed", "said (CODE)"),
        (assess_failed_deployment(EndedBy.ALARM), "AlarmRang", "said (CODE)"),
        (assess_failed_deployment(EndedBy.REQUEST), "StoppedByRequest", "during AllowTraffic"),
        (
            assess_failed_deployment(EndedBy.ENGINE, failures=(TASK_FAILURE,)),
            "TasksDoNotStart",
            "exit code 1",
        ),
        (assess_failed_deployment(EndedBy.ENGINE), "RolloutFailed", "said (CODE)"),
    ):
        assert get_decision_and_error(look) == ("failed", error)
        assert look.assessment is not None
        assert says in look.assessment.cause
        assert look.assessment.advice


def test_a_failed_hook_without_a_logged_result_is_reported_by_its_stage() -> None:
    stages = (DeploymentStage("AfterInstall", StageStatus.FAILED, "no reply"),)
    stopped = Deployment(
        "d-1", DeploymentStatus.FAILED, stages, ended_by=EndedBy.CHECK, message="failed"
    )
    meaning = assess_deployment(build_poll(deployment=stopped), POLICY)
    assert meaning.cause == "stage AfterInstall failed: no reply; failed"


def test_a_hook_failure_caused_by_the_stop_is_not_reported_as_the_cause() -> None:
    no = HookResult("AfterAllowTraffic", False, "the rollout was stopped", consequence=True)
    stages = (DeploymentStage("AfterAllowTraffic", StageStatus.FAILED, "no answer within an hour"),)
    timed_out = Deployment(
        "d-1", DeploymentStatus.FAILED, stages, ended_by=EndedBy.CHECK, message="failed"
    )
    meaning = assess_deployment(build_poll(deployment=timed_out, checks=(no,)), POLICY)
    assert (meaning.error, meaning.cause) == (
        "RolloutFailed",
        "stage AfterAllowTraffic failed: no answer within an hour; failed",
    )
    assert get_decision_and_error(
        assess_polls(build_poll(checks=(no,)), build_poll(checks=(no,), waited=900))
    ) == ("wait", "")


def test_a_poll_round_trips_through_json() -> None:
    checks = (HookResult("BeforeInstall", True, "fine", {"term": 7, "voters": ["b1"]}),)
    look = assess_polls(
        build_unhealthy_poll(
            1000, alarms=(Alarm("a", True),), checks=checks, failures=(TASK_FAILURE,)
        )
    )
    assert from_json(DeploymentObservation, to_json(look)) == look


def test_alarm_stops_an_irreversible_deployment_at_once_but_only_while_blue_votes() -> None:
    """The engine doesn't watch an irreversible deployment's alarms, so it gets no time to react."""
    ringing = (Alarm("slow", True, "2 datapoints over 1.0"),)
    green = ("g1", "g2", "g3")
    moving = (DeploymentStage("AfterAllowTraffic", StageStatus.RUNNING),)
    one_way = replace(RUNNING, stages=moving, irreversible=True)
    before = cluster(green=green, voters=("b1", *green))
    after = cluster(green=green, voters=green)
    assert get_decision_and_error(
        assess_polls(build_poll(alarms=ringing, deployment=one_way, cluster=before))
    ) == (
        "danger",
        "AlarmRang",
    )
    looks = [
        build_poll(waited=waited, alarms=ringing, deployment=one_way, cluster=after)
        for waited in (15, 300)
    ]
    assert get_decision_and_error(assess_polls(*looks)) == ("wait", "")
    late = replace(looks[0], waited=3600)
    assert get_decision_and_error(assess_polls(late)) == ("danger", "DeadlinePassed")


def test_a_larger_service_may_lose_more_green_tasks() -> None:
    """Three failures stop a deployment by default, but the limit for seven tasks is four."""
    three = build_poll(failures=(replace(TASK_FAILURE, exit_code=None),) * 3, cluster=None)
    assert (
        assess_deployment(three, POLICY).cause
        == f"3 green tasks stopped (most recent reason: {TASK_FAILURE.reason})"
    )
    assert get_decision_and_error(
        assess_polls(replace(three, cluster=replace(cluster(), desired=7)))
    ) == ("wait", "")


@pytest.mark.parametrize(
    ("by", "advice"),
    [
        (EndedBy.CHECK, "The hook did not record a result."),
        (EndedBy.ENGINE, "Check whether the image caused the failure"),
    ],
)
def test_a_failure_without_a_reason_from_aws_still_gets_advice(by: EndedBy, advice: str) -> None:
    meaning = assess_deployment(
        build_poll(deployment=Deployment("d-1", DeploymentStatus.FAILED, ended_by=by)), POLICY
    )
    assert meaning.cause == "the deployment failed: AWS reported no reason"
    assert meaning.advice.startswith(advice)


def test_unhealthy_cluster_cause_includes_the_health_verdict_if_available() -> None:
    look = assess_polls(build_unhealthy_poll(1000), build_unhealthy_poll(1010))
    assert look.verdict is not None
    since = "the Raft cluster has been unhealthy for 10 s: "
    assert assess_deployment(look, POLICY).cause == since + look.verdict.sentence
    assert assess_deployment(replace(look, verdict=None), POLICY).cause == since


@pytest.mark.parametrize(
    ("install", "passed", "where"),
    [
        (StageStatus.DONE, True, "after Install"),
        (StageStatus.PENDING, True, "after BeforeInstall"),
        (StageStatus.PENDING, False, "before the first stage"),
    ],
)
def test_manual_stop_reports_the_last_completed_stage_or_passed_hook(
    install: StageStatus, passed: bool, where: str
) -> None:
    stages = (DeploymentStage("Install", install),)
    stopped = Deployment("d-1", DeploymentStatus.STOPPED, stages, ended_by=EndedBy.REQUEST)
    look = build_poll(deployment=stopped, checks=(HookResult("BeforeInstall", passed, ""),))
    assert assess_deployment(look, POLICY).cause == f"the deployment was stopped manually ({where})"


def test_counters_missing_from_an_earlier_releases_state_default_to_zero() -> None:
    known = to_json(assess_polls(build_poll(missed=0, renewed=0)))
    earlier = {key: value for key, value in known.items() if key not in ("missed", "renewed")}
    assert to_json(from_json(DeploymentObservation, earlier)) == known


# Each poll prints a line in CloudWatch's embedded metric format.


def build_metrics_poll(
    observation: ClusterObservation | None, green_percent: float | None = None
) -> DeploymentObservation:
    traffic = None if green_percent is None else Traffic(100 - green_percent, green_percent)
    return DeploymentObservation(
        at=1700000000.25,
        waited=30,
        deadline=3600,
        deployment=Deployment("d-1", DeploymentStatus.RUNNING, traffic=traffic),
        cluster=observation,
        verdict=None if observation is None else assess_health(observation, Policy()),
    )


def with_term(observation: ClusterObservation, term: int) -> ClusterObservation:
    nodes = tuple(
        replace(node, report=replace(node.report, term=term) if node.report else None)
        for node in observation.nodes
    )
    return replace(observation, nodes=nodes)


def test_every_metric_that_is_declared_has_a_number_and_its_dimension() -> None:
    before = build_metrics_poll(with_term(cluster(), 7))
    document = build_poll_metrics(
        "orders", build_metrics_poll(with_term(cluster(), 9), 30.0), before
    )
    assert json.loads(json.dumps(document)) == document
    (described,) = document["_aws"]["CloudWatchMetrics"]
    assert document["_aws"]["Timestamp"] == 1700000000250
    assert described["Namespace"] == "quorumshift"
    assert described["Dimensions"] == [["Service"]]
    assert {metric["Name"]: document[metric["Name"]] for metric in described["Metrics"]} == {
        "Voters": 3,
        "LeaderChanges": 2,  # the term rose from 7 to 9
        "Lag": 0,
        "GreenTraffic": 30.0,
    }
    assert {"Name": "Lag", "Unit": "Count"} in described["Metrics"]
    assert (document["Service"], document["Deployment"]) == ("orders", "d-1")


def test_metrics_without_data_are_omitted() -> None:
    document = build_poll_metrics("orders", build_metrics_poll(None), None)
    (described,) = document["_aws"]["CloudWatchMetrics"]
    assert described["Metrics"] == []
    first = build_poll_metrics("orders", build_metrics_poll(cluster()), None)
    assert "LeaderChanges" not in first, "there is nothing to compare the first look with"


def test_leader_changes_are_never_negative() -> None:
    document = build_poll_metrics(
        "orders",
        build_metrics_poll(with_term(cluster(), 7)),
        build_metrics_poll(with_term(cluster(), 8)),
    )
    assert document["LeaderChanges"] == 0


def without_node_reports(observation: ClusterObservation) -> ClusterObservation:
    return replace(
        observation, nodes=tuple(replace(node, report=None) for node in observation.nodes)
    )


def test_leader_changes_and_lag_are_omitted_without_node_reports() -> None:
    for now, before in (
        (cluster(), build_metrics_poll(None)),
        (cluster(), build_metrics_poll(without_node_reports(cluster()))),
        (without_node_reports(cluster()), build_metrics_poll(cluster())),
    ):
        document = build_poll_metrics("orders", build_metrics_poll(now), before)
        assert "LeaderChanges" not in document
    assert "Lag" not in build_poll_metrics(
        "orders", build_metrics_poll(without_node_reports(cluster())), None
    )


def test_leader_changes_use_the_highest_term_and_metrics_have_units() -> None:
    seen = with_term(cluster(), 7)
    first, *_ = with_term(cluster(), 9).nodes
    ahead = replace(seen, nodes=(first, *seen.nodes[1:]))
    document = build_poll_metrics(
        "orders", build_metrics_poll(ahead, 30.0), build_metrics_poll(seen)
    )
    assert document["LeaderChanges"] == 2
    (described,) = document["_aws"]["CloudWatchMetrics"]
    units = {metric["Name"]: metric["Unit"] for metric in described["Metrics"]}
    assert units["GreenTraffic"] == "Percent"
    assert units["Voters"] == units["LeaderChanges"] == "Count"


# Polls that failed, as the state machine counts them.


def test_failed_poll_counters_match_the_paths_in_the_state_machine() -> None:
    """The state machine keeps each count of failed polls at ``$.<counter>.looks``."""
    counts = re.findall(r"\$\.(\w+)\.looks", json.dumps(machine("deploy")))
    assert set(counts) == set(build_failed_poll_counters())


def test_reaching_the_failed_poll_limit_is_an_error_even_without_a_stored_cause() -> None:
    assert DeployState.read({"missed": {"looks": MAX_FAILED_POLLS - 1}}).error is None
    assert DeployState.read({"missed": {"looks": MAX_FAILED_POLLS}}).error == CaughtError()
