"""Tests the node names in progress output and messages.

A node is named after its service or its task ID, which here is the task's position in its service.
A *stage* is one node's entry in the progress display.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``.
"""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from guard_tests.decisions.sample_decisions import (
    ALL_OLD,
    CRASH_FAULT,
    MANAGED,
    NONE_REPLACED,
    ONE_REPLACED,
    STATIC,
    decide_next,
    three_service_record,
)
from guard_tests.observations import DEAD, build_observation
from quorumshift.domain.deployment.progress import TaskFailure
from quorumshift.domain.handover.steps import StepKind
from quorumshift_guard.decisions.labels import build_labels, use_node_names
from quorumshift_guard.decisions.verdict import build_fault
from quorumshift_guard.model.poll_state import WAIT, DoneStep, Label, PollState, UnhealthyPeriod

CRASHED = "good0 > new1 | new1:failed > new1 | good0 > new1"
UNPLACED = "(service s1) was unable to place a task."


def get_node_names(observed, before=None):
    return {key: label.name for key, label in build_labels(observed, before or {}).items()}


def with_member(observed, address):
    """Return the observation with an extra voter that has no task."""
    cluster = observed.analysis.observation
    member = replace(cluster.nodes[0], **DEAD, address=address, raft_id="9")
    cluster = replace(cluster, nodes=(*cluster.nodes, member))
    return replace(observed, analysis=replace(observed.analysis, observation=cluster))


def test_node_name_and_advice_default_to_empty_for_older_stored_polls():
    poll = PollState.without_execution(0.0)
    assert (DoneStep(0.0, StepKind.LOCK, "n0", "").node, poll.advice, poll.if_held) == ("", "", "")


def test_a_label_has_the_nodes_task_and_version():
    """``good`` is revision ``app:1``, and ``new`` is ``app:2``. ``s1/1`` is the second task of
    s1."""
    found = build_labels(
        build_observation("good0 | good0 new1 > new1", three_service_record(), desired=1), {}
    )
    assert (found["n2"], found["n2"].node) == (Label("s1/1", "1", "app:2", new=True), "s1")
    assert (found["n0"].name, found["n0"].revision, found["n0"].new) == ("s0", "app:1", False)


def test_node_is_named_after_its_service_only_if_it_has_its_own():
    assert get_node_names(build_observation("good0 | good0")) == {"n0": "s0", "n1": "s1"}
    assert get_node_names(build_observation("good0")) == {"n0": "0"}
    assert get_node_names(build_observation("good0 good0")) == {"n0": "0", "n1": "1"}


def test_a_task_that_has_failed_keeps_its_name_and_so_does_its_member():
    seen = build_observation("good0 good0:failed", n1=DEAD)
    assert get_node_names(seen) == {"n0": "0", "n1": "1", "s0/good0/1": "1"}
    assert get_node_names(with_member(seen, "far"), {"far": Label("ab")})["far"] == "ab"


def test_a_member_without_a_task_belongs_to_the_service_that_has_none():
    assert get_node_names(with_member(build_observation("good0 | > good0"), "far")) == {
        "n0": "s0",
        "far": "s1",
    }
    absent = build_labels(with_member(build_observation("good0 | > good0"), "far"), {})["far"]
    assert (absent.task, absent.revision, absent.new) == ("", "", False)
    assert "far" not in get_node_names(with_member(build_observation("good0 good0"), "far"))
    assert "far" not in get_node_names(
        with_member(build_observation("good0 good0", n0=DEAD, n1=DEAD), "s0")
    )


def describe_stages(text, known=None, settings=STATIC, **keys):
    node_stages = decide_next(text, known, settings, **keys).poll.deployment.stages
    return " ".join(f"{stage.name}:{stage.status}" for stage in node_stages)


def test_the_stage_that_has_failed_is_that_of_the_blamed_node():
    assert (
        describe_stages(CRASHED, history={"fault": CRASH_FAULT})
        == "s1:failed s2:pending s0:pending"
    )
    assert describe_stages(CRASHED) == "s1:running s2:pending s0:pending"
    unwell = {
        "fault": CRASH_FAULT,
        "unhealthy_periods": {"s2/new1/0": UnhealthyPeriod(1.0, 1, 999.0)},
    }
    assert describe_stages(ONE_REPLACED, history=unwell) == "s2:failed s1:pending s0:pending"
    assert describe_stages(ONE_REPLACED, history={"fault": CRASH_FAULT, "checked": ()}).startswith(
        "s2:failed s1:pending"
    )
    two = "new1:failed > new1 | new1:failed > new1"
    assert (
        describe_stages(two, three_service_record("new1 new1"), history={"fault": CRASH_FAULT})
        == "s0:failed s1:failed"
    )


def test_in_one_service_a_new_task_takes_the_stage_of_an_old_one():
    assert describe_stages("good0 good0 new1 > new1") == "2:done 1:running 0:pending"
    assert (
        describe_stages("good0 good0 good0 new1 > new1", None, MANAGED)
        == "3:done 2:running 0:pending"
    )
    crashes = "good0 good0 good0 new1:failed new1:failed new1:failed > new1"
    assert (
        describe_stages(crashes, None, MANAGED, history={"fault": CRASH_FAULT})
        == "5:failed 2:pending 0:pending"
    )
    alone = describe_stages("new1 " * 9, desired=9, history={"checked": ()})
    assert alone == "0:running " + " ".join(f"{n}:pending" for n in range(1, 9))


@pytest.mark.parametrize(
    ("text", "desired", "last"),
    [
        pytest.param("> new1 | > new1", 1, "s1:pending", id="one service per node"),
        pytest.param("> new1", 1, "a new node:pending", id="a single service"),
        pytest.param(
            "> new1 | > new1", 2, "a new node:pending", id="two services with two nodes each"
        ),
        pytest.param(
            "good0 good0 > new1 | > new1",
            None,
            "1:pending",
            id="an empty service beside a shared one",
        ),
    ],
)
def test_a_node_without_a_task_has_a_name_only_if_it_has_its_own_service(text, desired, last):
    known = three_service_record(" ".join(["new1"] * len(text.split("|"))))
    found = describe_stages(text, known, desired=desired)
    assert found.endswith(last.removeprefix("1")), found
    assert ("s1:" in found or "s0:" in found) is (last == "s1:pending")


def build_named_poll(text=CRASHED, seen=None, **fields):
    """Return a poll with these fields, after replacing addresses with node names."""
    seen = seen or build_observation(text, three_service_record(), desired=1 if "|" in text else 3)
    poll = decide_next(text).poll
    failed = [task for service in seen.services for task in service.tasks if task.failure]
    fields = {"failures": tuple(TaskFailure(task.arn, "it exited", 1) for task in failed)} | fields
    history = replace(poll.history, fault=fields.pop("fault", None))
    return use_node_names(
        replace(poll, labels=build_labels(seen, {}), history=history, **fields), seen
    )


@pytest.mark.parametrize("field", ["waits_for", "health", "advice", "if_held"])
def test_poll_messages_use_node_names_instead_of_addresses(field):
    assert getattr(build_named_poll(**{field: "n0 lags"}), field) == "s0 lags"
    assert getattr(build_named_poll(**{field: "n1 is stopping"}), field) == "s1 is stopping"


@pytest.mark.parametrize(
    ("text", "error", "cause", "said"),
    [
        pytest.param(CRASHED, "VoterUnhealthy", "n0 lags", "s0 lags", id="an unhealthy voter"),
        pytest.param(CRASHED, "AlarmRang", "n0 lags", "n0 lags", id="an alarm"),
        pytest.param(CRASHED, "CheckFailed", "n0 lags", "n0 lags", id="a custom check"),
        pytest.param(
            CRASHED,
            "TasksDoNotStart",
            "it exited",
            "s1: it exited",
            id="a task exits in one of three services",
        ),
        pytest.param(
            CRASHED,
            "TasksDoNotStart",
            "s1 exited",
            "s1 exited",
            id="the cause already names the node",
        ),
        pytest.param(CRASHED, "TasksDoNotStart", "", "", id="there is no cause"),
        pytest.param(
            "good0 | new1:failed > new1",
            "TasksDoNotStart",
            "it exited",
            "s1: it exited",
            id="a task exits in one of two services",
        ),
        pytest.param(
            "good0 new1:failed > new1",
            "TasksDoNotStart",
            "it exited",
            "it exited",
            id="a task exits in a shared service",
        ),
        pytest.param(
            NONE_REPLACED, "TasksDoNotStart", "it exited", "it exited", id="no task has failed"
        ),
    ],
)
def test_failure_cause_uses_node_names_unless_it_comes_from_an_alarm_or_check(
    text, error, cause, said
):
    found = build_named_poll(
        text, fault=build_fault(error, cause), assessment=build_fault(error, cause)
    )
    assert found.assessment == found.history.fault == build_fault(error, said)


def test_a_node_is_blamed_only_for_a_bad_version_and_if_it_has_its_own_service():
    assert (
        build_named_poll(fault=CRASH_FAULT).blamed
        == build_named_poll("good0 | new1:failed > new1", fault=CRASH_FAULT).blamed
        == ("s1",)
    )
    assert (
        build_named_poll().blamed
        == build_named_poll("good0 new1:failed > new1", fault=CRASH_FAULT).blamed
        == ()
    )
    assert (build_named_poll().assessment, build_named_poll(assessment=None).assessment) == (
        WAIT,
        None,
    )


@pytest.mark.parametrize(
    ("text", "surges", "events", "at", "says"),
    [
        pytest.param("> new1", False, [UNPLACED], 100, True, id="a task cannot be placed"),
        pytest.param("> new1", False, ["Its tasks failed."], 100, True, id="tasks have failed"),
        pytest.param(
            "> new1", False, ["A task is unhealthy."], 100, True, id="a task is unhealthy"
        ),
        pytest.param(
            "good0 > new1", True, [UNPLACED], 100, True, id="an extra task cannot be placed"
        ),
        pytest.param(
            "good0 > new1", False, [UNPLACED], 100, False, id="the old task has to stop first"
        ),
        pytest.param("new1", True, [UNPLACED], 100, False, id="the new task is already running"),
        pytest.param(
            "> new1", False, [UNPLACED], 99, False, id="the event predates the deployment"
        ),
        pytest.param(
            "> new1",
            False,
            ["It is steady.", UNPLACED],
            100,
            False,
            id="a newer event is irrelevant",
        ),
        pytest.param(
            "> new1",
            False,
            ["It was unable to scale in: 1 tasks under protection."],
            100,
            False,
            id="the event is about task protection",
        ),
        pytest.param("> new1", False, [], 100, False, id="there are no events"),
    ],
)
def test_wait_reason_includes_the_newest_ecs_event_if_relevant(text, surges, events, at, says):
    """``new1`` was created at second 100, so an event at 99 predates it. Events are newest
    first."""
    seen = build_observation(text, desired=1)
    (service,), (tasks,) = seen.services, seen.tasks
    listed = [{"message": one, "createdAt": datetime.fromtimestamp(at, UTC)} for one in events]
    service = replace(service, described={**service.described, "events": listed})
    seen = replace(seen, services=(service,), tasks=(replace(tasks, surges=surges),))
    found = build_named_poll(ALL_OLD, seen, waits_for="It waits.")
    assert found.waits_for == "It waits." + (f" ECS event: {events[0]}" if says else "")
    assert use_node_names(found, seen) == found
