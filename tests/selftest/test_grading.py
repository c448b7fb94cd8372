"""Tests how the self-test grades its steps from the tasks' timestamps.

The nodes are a, b and c, and times are in seconds. ``FIRST`` is the initial version, ``GOOD`` is a
working update, and ``BAD`` crashes on startup. The grade ``UNKNOWN`` means inconclusive.
"""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumshift.selftest import assertions
from quorumshift.selftest.observation import Observation, Service, Task, Version
from quorumshift.selftest.result import Grade, SelftestVerdict, StepResult

FIRST, GOOD, BAD, _ = Version
OK, WARN, FAIL, UNKNOWN = Grade


def build_task(node, version, started, stopping=None, **fields):
    return Task(f"{node}-{version}-{started}", node, version, started, stopping, **fields)


def build_observation(version, *tasks, **service_fields):
    """Return an observation at second 100, in which every node's service is set to ``version``."""
    services = (replace(Service(node, "", version, 10, True), **service_fields) for node in "abc")
    return Observation(100, tuple(services), tasks)


def build_steady_observation(version):
    return build_observation(version, *(build_task(node, version, 0) for node in "abc"))


def build_replaced_observation(*downtimes, stop_code=""):
    """Return an observation after an update to ``GOOD``, given each node's (stop, start) times."""
    tasks = []
    for node, (stops, starts) in zip("abc", downtimes, strict=True):
        tasks += [
            build_task(node, FIRST, 0, stops, stop_code=stop_code),
            build_task(node, GOOD, starts),
        ]
    return build_observation(GOOD, *tasks)


IN_TURN, TWO_AT_ONCE = [(10, 20), (20, 30), (40, 50)], [(10, 20), (19.9, 30), (40, 50)]


@given(st.lists(st.tuples(st.integers(1, 9), st.integers(1, 9)), min_size=3, max_size=3))
def test_max_nodes_down_equals_the_peak_of_a_second_by_second_count(gaps):
    worst = max(sum(stops <= second < starts for stops, starts in gaps) for second in range(10))
    assert (
        assertions.count_max_nodes_down(
            build_steady_observation(FIRST), build_replaced_observation(*gaps)
        )
        == worst
    )


def test_an_outage_before_a_step_does_not_count_against_it():
    assert (
        assertions.count_max_nodes_down(
            build_replaced_observation(*TWO_AT_ONCE), build_replaced_observation(*TWO_AT_ONCE)
        )
        == 0
    )


@pytest.mark.parametrize(
    ("after", "guarded", "unguarded"),
    [
        pytest.param(build_replaced_observation(*IN_TURN), OK, UNKNOWN, id="one after the other"),
        pytest.param(
            build_replaced_observation(*TWO_AT_ONCE), FAIL, OK, id="two for a tenth of a second"
        ),
        pytest.param(build_steady_observation(FIRST), FAIL, UNKNOWN, id="nothing is ever released"),
    ],
)
def test_the_guarded_step_needs_one_node_down_at_a_time_and_the_control_needs_several(
    after, guarded, unguarded
):
    """The unguarded deployment is a control: unless it takes several nodes down at once, the
    guarded one proves nothing."""
    assert assertions.grade_good_version(build_steady_observation(FIRST), after).grade is guarded
    assert assertions.grade_unguarded(build_steady_observation(FIRST), after).grade is unguarded


def test_a_failed_host_is_not_blamed_on_the_guard():
    after = build_replaced_observation(*TWO_AT_ONCE, stop_code="InfrastructureHealth")
    assert assertions.grade_good_version(build_steady_observation(FIRST), after).grade is UNKNOWN


def build_rolled_back_tasks(node, deployed_at):
    """Return a node's good task, the bad task that replaced it and crashed, and the restored
    task."""
    crashed = build_task(
        node, BAD, deployed_at + 1, deployed_at + 5, stop_code="EssentialContainerExited"
    )
    return [
        build_task(node, GOOD, 0, deployed_at),
        crashed,
        build_task(node, GOOD, deployed_at + 9),
    ]


@pytest.mark.parametrize(
    ("tasks", "grade", "says"),
    [
        ([*build_rolled_back_tasks("a", 10), build_task("b", GOOD, 0)], OK, "reached one node"),
        (
            [*build_rolled_back_tasks("a", 10), *build_rolled_back_tasks("b", 30)],
            FAIL,
            "reached 2 nodes",
        ),
        ([build_task("a", GOOD, 0), build_task("b", GOOD, 0)], FAIL, "reached 0 nodes"),
        (
            [*build_rolled_back_tasks("a", 10)[:2], build_task("b", GOOD, 0)],
            FAIL,
            "not rolled back",
        ),
        (
            [
                *build_rolled_back_tasks("a", 10),
                build_task("b", GOOD, 0, 12),
                build_task("b", GOOD, 13),
            ],
            FAIL,
            "2 nodes were down",
        ),
    ],
)
def test_a_bad_version_must_reach_one_node_and_be_rolled_back(tasks, grade, says):
    step = assertions.grade_bad_version(
        build_steady_observation(GOOD), build_observation(GOOD, *tasks, build_task("c", GOOD, 0))
    )
    assert step.grade is grade
    assert says in step.observed


@pytest.mark.parametrize(
    ("tasks", "named", "stop_seconds", "grade"),
    [
        pytest.param([build_task("a", FIRST, 0)], False, 5, OK, id="stops only when released"),
        pytest.param([build_task("a", FIRST, 0)], False, 300, UNKNOWN, id="ECS is merely slow"),
        pytest.param([build_task("a", FIRST, 0)], True, 300, OK, id="slow, but names the lock"),
        pytest.param([build_task("a", FIRST, 0, 50)], True, None, FAIL, id="stopped"),
        pytest.param(
            [build_task("a", FIRST, 0), build_task("a", FIRST, 20)], True, 5, FAIL, id="a twin"
        ),
    ],
)
def test_the_lock_step_passes_only_if_the_lock_demonstrably_kept_the_task_running(
    tasks, named, stop_seconds, grade
):
    """``named``: whether ECS reported that it was waiting for the lock. ``stop_seconds``: how long
    the task took to stop after its release."""
    # The deployment began at second 10, so the lock has lasted 90 s. Unless ECS mentions the lock,
    # the released task must stop faster than that.
    held = build_observation(FIRST, *tasks, waits_for_lock=named)
    assert assertions.grade_lock(held, tasks[0].arn, stop_seconds).grade is grade


def test_a_renewal_that_does_not_extend_the_lock_gets_a_warning():
    assert [assertions.grade_renewal("", gained_seconds).grade for gained_seconds in (60, 0)] == [
        OK,
        WARN,
    ]


def test_the_release_step_warns_if_the_task_stops_slowly_and_fails_if_it_never_stops():
    """A stop is slow after 120 s. ``None`` means that the task was still running after 600 s."""
    assert [assertions.grade_release(seconds, 600).grade for seconds in (5, 300, None)] == [
        OK,
        WARN,
        FAIL,
    ]


@pytest.mark.parametrize(("created", "grade"), [(31, OK), (29, WARN), (None, UNKNOWN)])
def test_a_replacement_created_before_the_old_task_exits_warns_even_if_it_starts_later(
    created, grade
):
    old, new = build_task("a", FIRST, 0, 10, exited=30), build_task("a", FIRST, 50, created=created)
    assert assertions.grade_overlap(old, new).grade is grade


@pytest.mark.parametrize(("seconds", "grade"), [(30, OK), (31, WARN)])
def test_an_ecs_rollback_slower_than_the_guards_30_second_wait_gets_a_warning(seconds, grade):
    assert (
        assertions.grade_rollback(build_task("a", FIRST, 0), "", seconds, deregistered=False).grade
        is grade
    )


@pytest.mark.parametrize(
    ("statuses", "stopping", "grade"),
    [
        ("UNKNOWN HEALTHY UNHEALTHY HEALTHY", None, OK),
        ("UNHEALTHY HEALTHY UNHEALTHY", None, OK),
        ("UNKNOWN HEALTHY UNHEALTHY UNHEALTHY", None, WARN),
        ("HEALTHY UNKNOWN HEALTHY", None, WARN),
        ("UNHEALTHY HEALTHY UNHEALTHY", 50, WARN),
    ],
)
def test_the_readiness_step_needs_health_to_change_both_ways_while_the_task_keeps_running(
    statuses, stopping, grade
):
    """``statuses``: what ECS reported for a non-essential container whose health check
    alternates."""
    assert (
        assertions.grade_readiness(build_task("a", FIRST, 0, stopping), statuses.split()).grade
        is grade
    )


def test_missing_capacity_explains_a_stuck_deployment_but_not_an_outage():
    """``at`` is when ECS lacked capacity. It only counts if that was after the step began."""

    def grade(after, at):
        return assertions.grade_good_version(
            rest, build_observation(GOOD, *after.tasks, lacked_capacity_at=at)
        ).grade

    rest = build_steady_observation(FIRST)
    assert grade(rest, rest.at + 1) is UNKNOWN
    assert grade(rest, rest.at - 1) is FAIL
    assert grade(build_replaced_observation(*TWO_AT_ONCE), rest.at + 1) is FAIL


def test_a_service_deletion_that_is_refused_or_leaves_the_task_running_gets_a_warning():
    cases = [(20, ""), (None, ""), (None, "no")]  # when the task stops, and ECS's refusal
    steps = [
        assertions.grade_deletion(build_task("a", FIRST, 0, stops), refusal, 45)
        for stops, refusal in cases
    ]
    assert [step.grade for step in steps] == [OK, WARN, WARN]


def test_install_and_uninstall_must_change_every_lock_and_restart_nothing():
    """The arguments are the observations before and after, and the number of locked tasks."""
    rest = build_steady_observation(FIRST)
    assert [assertions.grade_install(rest, rest, locks).grade for locks in (3, 2)] == [OK, FAIL]
    assert [assertions.grade_uninstall(rest, rest, locks).grade for locks in (0, 1)] == [OK, FAIL]
    assert assertions.grade_install(rest, build_replaced_observation(*IN_TURN), 3).grade is FAIL


def test_the_notification_step_requires_both_deployed_and_rolled_back_messages():
    assert assertions.grade_notifications({"started", "deployed", "rolled back"}).grade is OK
    assert assertions.grade_notifications({"deployed", "rolling back"}).grade is FAIL


@pytest.mark.parametrize(
    ("grades", "finished", "verdict"),
    [
        ([OK, WARN], True, SelftestVerdict.HOLDS),  # passed
        ([OK], False, SelftestVerdict.COULD_NOT_RUN),
        ([OK, UNKNOWN], True, SelftestVerdict.COULD_NOT_RUN),
        ([], True, SelftestVerdict.COULD_NOT_RUN),
        ([OK, FAIL], False, SelftestVerdict.DOES_NOT_HOLD),
    ],
)
def test_the_selftest_passes_only_if_it_finished_with_every_step_ok_or_warning(
    grades, finished, verdict
):
    steps = [StepResult("", grade, "") for grade in grades]
    assert assertions.decide_verdict(steps, finished=finished) is verdict
