"""Tests the guard's handlers that an ordinary deployment or rollback doesn't invoke."""

import json
from types import SimpleNamespace

import pytest
from greenlet import getcurrent

from guard_tests.crash.runs import ends
from guard_tests.simulations.daily_snapshots import open_terminal_with_snapshots
from guard_tests.simulations.terminal import terminal
from quorumshift.domain.recovery.quorum_recovery import Recovered, RecoveryDecision, RecoveryPlan
from quorumshift.usecases.recovery.recover import QuorumRecovery
from quorumshift_guard.tasks import recover, release_locks
from quorumshift_guard.tasks.wiring import deployments
from tests.crash.functions import Context, Invocation


def invoke_handler(guard, module, event):
    """Call a handler that the simulation has no function for, and return its result."""
    world = guard.world

    def call():
        world.functions.running[id(getcurrent())] = Invocation("command", world.hub.now)
        return module.handler(event, Context(world.hub, world.hub.now + 300))

    process = world.hub.spawn(call)
    guard.until(lambda: process.over)
    if process.error:
        raise process.error
    return process.value


def test_make_room_rolls_back_the_deployment_that_a_request_replaces():
    """A second request, with ``whenBusy: replace``, arrives after 30 seconds.

    The service stops each task before starting its replacement, and has no bake time. ``ends``
    returns each execution's final state.
    """
    assert ends("stop-first,unbaked", "replace@30") == ["RolledBack", "Deployed"]


def test_notify_failed_ends_a_deployment_that_starts_during_a_freeze():
    """``closed@0+120`` is a deployment freeze during the first 120 seconds.

    The service may double its tasks during a deployment, and has no bake time. ``ends`` returns
    each execution's final state.
    """
    assert ends("double,unbaked", "closed@0+120") == ["Failed"]


def test_save_snapshot_uploads_the_scheduled_snapshot(tmp_path):
    """The simulated guard saves scheduled snapshots. ``bucket.content`` is the data that its
    nodes return."""
    with open_terminal_with_snapshots(tmp_path) as (guard, bucket):
        guard.wait(60)
        assert [file["Size"] for file in bucket.files.values()] == [len(bucket.content)]


def test_recover_plans_nothing_for_a_healthy_cluster(tmp_path):
    """``double`` is a simulated, guarded service that may double its tasks during a deployment."""
    with terminal("double", tmp_path) as guard:
        assert invoke_handler(guard, recover, {})["plan"]["decision"] == "nothing"


@pytest.mark.parametrize(
    ("outcome", "keeps_identity", "keeps_watch"),
    [("refused", True, True), ("restart", False, True), ("overwrite", False, False)],
)
def test_the_guard_forgets_its_cluster_only_once_a_recovery_changes_it(
    outcome, keeps_identity, keeps_watch, tmp_path, monkeypatch
):
    """After an overwrite, the watch would blame the deployment for the removed voters."""

    def change_nothing_else(recovery, *_):
        plan = RecoveryPlan(RecoveryDecision.RESTORE, "", overwrites=outcome == "overwrite")
        recovery.before_change(plan)
        return Recovered(plan, done=True)

    def invoke(event, context):
        recover.handler(event, context)
        return deployments().store.identity.read()

    def is_watching():
        return bool(json.loads(guard.world.aws.tables.items["state"]["value"]["S"]).get("watch"))

    if outcome != "refused":
        monkeypatch.setattr(QuorumRecovery, "recover", change_nothing_else)
    with terminal("double", tmp_path) as guard:
        guard.somebody_deploys()
        guard.until_ended()
        assert is_watching()
        event = {"way": "an outdated plan", "overwrite": True}
        identity = invoke_handler(guard, SimpleNamespace(handler=invoke), event)
        assert (bool(identity.members), is_watching()) == (keeps_identity, keeps_watch)


@pytest.mark.parametrize(
    ("stack_status", "released"),
    [("DELETE_IN_PROGRESS", 3), ("UPDATE_COMPLETE_CLEANUP_IN_PROGRESS", 0)],
)
def test_locks_are_released_when_the_stack_is_deleted_but_not_during_a_stack_update(
    stack_status, released, tmp_path, monkeypatch
):
    """CloudFormation sends the custom resource a Delete request in both cases."""
    failures = []
    monkeypatch.setattr(
        release_locks.custom_resource, "send_response", lambda _, reason: failures.append(reason)
    )
    with terminal("static", tmp_path) as guard:  # three locked voters, each in its own service
        stacks = {"Stacks": [{"StackStatus": stack_status}]}
        guard.world.aws.operations["cloudformation"] = {"describe_stacks": lambda **_: stacks}
        result = invoke_handler(guard, release_locks, {"RequestType": "Delete", "StackId": "stack"})
        assert failures == [""]  # one response, without a failure reason
        assert len(result["released"]) == released
        assert guard.run(0, "status").count("locked until") == 3 - released
        guard.world.watcher.wrong.pop("exposed", None)  # uninstalling unlocks voters on purpose
