"""Tests that the voters change only after CodeDeploy has moved every listener rule to green.

The fault ``approve@300`` grants approvals from second 300 on; see ``tests/crash/faults.py``.

``listener.stuck[N]`` fixes the weights of production rule N, which CodeDeploy then fails to move.
``world.end`` is the execution's final state and error. ``world.handovers`` has the key ``green``
once the handover has started. "To start the handover" is part of the request for approval.
"""

import pytest

from tests.crash.faults import read
from tests.crash.functions import handler
from tests.crash.scripted import ACCESS_DENIED, BLUE, GREEN, IMAGE, SERVER_ERROR, Scripted
from tests.crash.shared_listener import RULE, SharedListener

pytestmark = pytest.mark.extended
ON_BLUE = {"blue": 100, "green": 0}


def build_world_and_listener(faults="", rules=2, **request):
    world = Scripted(read(faults), engine="codedeploy", strict=True)
    world.request = {"image": IMAGE, **request}
    return world, SharedListener(world, rules)


@pytest.fixture
def run(monkeypatch):
    """Run a deployment with the reconcilers and the watchdog, and return everyone who ever voted.
    ``before`` is called with the name of each Lambda function that is about to run."""

    def run_world(world, before=lambda _: None):
        voters = set()

        def load(function):
            before(function)
            voters.update(world.voters)
            return handler(function)

        monkeypatch.setattr("tests.crash.functions.handler", load)
        ran = world.run()
        assert set(ran.kinds) <= {"deployed"}, ran.wrong
        return voters | world.voters

    return run_world


def assert_rolled_back(world, reason):
    _, rollback = world.engine.all.values()
    assert rollback.status == "Succeeded"
    assert {task.address for task in world.service.tasks} == set(BLUE)
    assert reason in world.cause


@pytest.mark.parametrize(
    "steps", [(100,), (10, 100), range(10, 101, 10)], ids=["all-at-once", "canary", "linear"]
)
def test_green_tasks_become_the_voters_once_every_rule_has_moved(run, steps, monkeypatch):
    monkeypatch.setattr("tests.crash.engine.SHIFT", steps)
    world, _ = build_world_and_listener()
    run(world)
    assert world.end == ("Deployed", "")
    assert world.voters == set(GREEN)
    # No alert about misrouted traffic was sent.
    assert "misrouted" not in str(world.aws.attributes)


@pytest.mark.parametrize("options", [{}, {"irreversible": True}, {"allowDegraded": True}], ids=str)
@pytest.mark.parametrize("rules", [1, 2])
def test_a_rule_that_stays_on_blue_rolls_the_deployment_back(run, rules, options):
    world, listener = build_world_and_listener(rules=rules, **options)
    listener.stuck[rules] = ON_BLUE
    assert run(world) == set(BLUE)
    assert "green" not in world.handovers
    assert world.end == ("RolledBack", "CheckFailed")
    assert_rolled_back(world, f"new tasks: {RULE.format(rules)} forwards to blue.")
    assert "Next: Run `quorumshift doctor` to check the listener rules" in world.cause


def test_a_test_rule_that_stays_on_blue_rolls_the_deployment_back(run):
    world, listener = build_world_and_listener()
    listener.stuck_test_rule = ON_BLUE
    assert run(world) == set(BLUE)
    assert_rolled_back(world, "does not match the green tasks")


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (ACCESS_DENIED, "goes to the new tasks: An error occurred (AccessDenied"),
        (SERVER_ERROR, "describe_rules"),
    ],
    ids=["denied", "unavailable"],
)
def test_unreadable_rules_roll_the_deployment_back(run, error, reason):
    world, listener = build_world_and_listener()

    def fail_once_deploying(_function):
        listener.error = error if world.engine.all else None

    assert run(world, fail_once_deploying) == set(BLUE)
    assert "green" not in world.handovers
    assert_rolled_back(world, reason)


@pytest.mark.parametrize("error", [ACCESS_DENIED, SERVER_ERROR], ids=["denied", "unavailable"])
def test_no_deployment_starts_while_the_rules_are_unreadable(run, error):
    world, listener = build_world_and_listener()
    listener.error = error
    assert run(world) == set(BLUE)
    assert (world.end[0], world.engine.all) == ("Failed", {})


def test_an_approval_cannot_start_the_handover_while_a_rule_is_on_blue(run):
    world, listener = build_world_and_listener("approve@300", approval=["before-handover"])
    listener.stuck[1] = ON_BLUE
    assert run(world) == set(BLUE)
    assert "To start the handover" not in str(world.evidence)
    assert_rolled_back(world, "forwards to blue")


def test_a_rule_that_is_reset_while_approval_is_pending_rolls_the_deployment_back(run):
    world, listener = build_world_and_listener("approve@400", approval=["before-handover"])

    def reset(_):
        if "To start the handover" in str(world.evidence):
            listener.stuck[1] = ON_BLUE

    assert run(world, reset) == set(BLUE)
    assert "green" in world.handovers
    assert_rolled_back(world, "forwards to blue")


def test_a_stale_read_of_the_rules_does_not_fail_the_deployment(run):
    world, listener = build_world_and_listener()

    def lag(function):
        if function == "AfterAllowTraffic":
            listener.stuck[1] = {"blue": 10, "green": 90}
            world.hub.after(10, listener.stuck.clear)

    run(world, lag)
    assert world.end == ("Deployed", "")
