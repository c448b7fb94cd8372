"""Tests the notifications about a deployment that is waiting.

A *duty* is one function of the guard's control loop. It takes a ``LoopContext`` (``known``) and
returns the work to do, or ``None``. By default, it's second 1000, and nodes n0 to n2 run in
services s0 to s2; see ``contexts``.

The node timeout is 900 seconds, counted from ``progress_at``. An outage is reported after 45
seconds. ``next_round_seconds=0`` means that another step may follow at once.
"""

from dataclasses import replace

from guard_tests.contexts import (
    ALL_NEW,
    DEPLOYING,
    NO_QUORUM,
    NONE_REPLACED,
    RUNNING,
    UNLOCK,
    build_done_step,
    build_poll_context,
    observe_sketch,
    override_context,
    parametrize_by_id,
    with_state,
)
from guard_tests.observations import DOWN, UNLOCKED, reporting
from guard_tests.situations import build_record
from quorumshift.domain.deployment.approval import TRAFFIC
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.execution_state import SavedSnapshot
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.messages.headlines import Event, Headline
from quorumshift.domain.rules import DueNode, ReplacementReason, Rule
from quorumshift_guard.decisions.duties import warnings
from quorumshift_guard.model.actions import AddEvidence
from quorumshift_guard.model.duty_result import DutyResult, LoopControl
from quorumshift_guard.model.notifications import Waits
from quorumshift_guard.model.poll_state import Bake, Loading
from quorumshift_guard.model.state import GuardState


def join_messages(plan):
    """Return the title and text of each notification, as one string."""
    return " ".join(f"{sent.headline.title}: {sent.text}" for sent in plan.actions) if plan else ""


def test_an_approval_is_stored_before_it_is_asked_for():
    known = build_poll_context(decision={"approval_to_request": TRAFFIC})
    text = "Waiting for your approval before replacing the first node."
    question = HookResult("Pause before-traffic", True, text, {TRAFFIC.request_key: ""})
    actions = [
        AddEvidence("r-1", question),
        Waits("r-1", Headline(Event.APPROVAL, "waits for your approval"), text, TRAFFIC),
    ]
    asked = override_context(
        known, poll={"checks": (question,)}, history={"notified": (TRAFFIC.name,)}
    )
    assert warnings.ask_for_approval(known) == DutyResult(asked, actions)
    assert warnings.ask_for_approval(asked).actions == actions[:1]
    assert warnings.ask_for_approval(override_context(known, next_round_seconds=0)) is None
    assert warnings.ask_for_approval(build_poll_context()) is None


FROZEN = build_poll_context(
    replace(DEPLOYING, freeze_reason="It is Friday"), poll={"rule": Rule.FREEZE}
)
AWAITING_SNAPSHOT = build_poll_context(
    observe_sketch(NONE_REPLACED, replace(RUNNING, lacks_snapshot="Full.")),
    poll={"rule": Rule.SNAPSHOT},
)


def test_a_freeze_is_reported_once():
    plan = warnings.warn_of_gate(FROZEN)
    assert (
        join_messages(plan)
        == "paused: It is Friday. The deployment will continue when the freeze ends."
    )
    assert plan.actions[0].headline.event == "delayed"
    assert not join_messages(warnings.warn_of_gate(plan.context))


@parametrize_by_id(
    "invocation",
    {
        "none was tried": {},
        "it has failed": {"snapshot": SavedSnapshot(error="Full.")},
        "the second has not come": {
            "snapshot": SavedSnapshot("s3://a"),
            "initial_poll": AWAITING_SNAPSHOT.poll,
        },
    },
)
def test_a_missing_snapshot_is_reported(invocation):
    plan = warnings.warn_of_gate(override_context(AWAITING_SNAPSHOT, invocation=invocation))
    assert join_messages(plan).startswith(
        "waits for a snapshot: Full. Next: fix the snapshot error"
    )
    assert plan.actions[0].headline.event == "waits"
    assert plan.context.poll.history.notified == ("snapshot",)


@parametrize_by_id(
    "known",
    {
        "none holds": build_poll_context(),
        "between two steps": override_context(FROZEN, next_round_seconds=0),
        "no record": override_context(FROZEN, decision={"state": GuardState()}),
        "the second snapshot is next": override_context(
            AWAITING_SNAPSHOT, invocation={"snapshot": SavedSnapshot("s3://a")}
        ),
    },
)
def test_freeze_or_snapshot_warning_is_not_sent_unless_the_deployment_is_blocked(known):
    assert warnings.warn_of_gate(known) is None


BY_TOOL = build_poll_context(
    observe_sketch(NONE_REPLACED, build_record("new1 new2", started_externally=True)),
    history={"outdated_count": 2},
)
"""An external deployment whose first service was updated at second 100."""
ONE_DONE = {"checked": ("a",)}


@parametrize_by_id(
    "seconds, history, tools",
    {
        "early": (899, {}, ()),
        "after three quarters": (900, {}, ("Terraform",)),
        "too late": (1200, {}, ()),
        "said before": (900, {"notified": ("Terraform",)}, ()),
        "the longer timeout": (8100, {}, ("CloudFormation",)),
        "a slow node": (400, ONE_DONE, ("Terraform",)),
        "a quick node": (399, ONE_DONE, ()),
        "two quick nodes": (599, {"checked": ("a", "b")}, ()),
        "the bake comes once": (599, ONE_DONE | {"bake": Bake("a", 100)}, ()),
        "slow besides the bake": (600, ONE_DONE | {"bake": Bake("a", 100)}, ("Terraform",)),
        "the bake has just begun": (500, ONE_DONE | {"bake": Bake("a", 590)}, ("Terraform",)),
    },
)
def test_a_timeout_of_the_tool_is_announced_once_it_is_likely(seconds, history, tools):
    """Terraform times out after 1200 seconds. ``checked`` lists the nodes replaced so far. Two
    nodes remain, so 400 seconds per node predicts 1200. CloudFormation's limit is 10,800 seconds,
    and 8100 is three quarters of that."""
    known = override_context(
        BY_TOOL, poll={"at": 100 + seconds}, history=history, settings={"bake_seconds": 300}
    )
    plan = warnings.warn_of_tool_timeout(known)
    assert (plan.context.poll.history.notified if plan else ()) == tools


def test_timeout_warning_reports_the_remaining_time_and_nodes():
    plan = warnings.warn_of_tool_timeout(BY_TOOL)
    assert (
        "Terraform, it may time out in 5 minutes, and 2 nodes are still waiting"
        in join_messages(plan)
    )
    assert plan.actions[0].headline.event == "delayed"
    assert plan.then is LoopControl.SAME_DUTY


@parametrize_by_id(
    "changes",
    {
        "our own deployment": {"decision": {"state": GuardState(RUNNING)}},
        "no record": {"decision": {"state": GuardState()}},
        "no target yet": {
            "decision": {"state": GuardState(build_record("", started_externally=True))}
        },
        "no node is left": {"history": {"outdated_count": 0}},
        "a rollback": {
            "decision": {
                "state": GuardState(
                    build_record(started_externally=True, ignores_alarms_and_freeze=True)
                )
            }
        },
        "between two steps": {"next_round_seconds": 0},
    },
)
def test_timeout_warning_is_only_sent_while_an_external_deployment_is_waiting(changes):
    assert warnings.warn_of_tool_timeout(override_context(BY_TOOL, **changes)) is None


BLOCKED = build_poll_context(
    observe_sketch(NONE_REPLACED, RUNNING, **NO_QUORUM),
    history={"down_since": 955, "outdated_count": 3},
)
STARTING = observe_sketch(
    ALL_NEW, RUNNING, **NO_QUORUM | {"n1": DOWN | UNLOCKED, "n2": DOWN | UNLOCKED}
)


@parametrize_by_id(
    "changes, start, end",
    {
        "static": ({}, "s1 and s2 are unhealthy or unreachable.", "and asks for confirmation."),
        "the last nodes hang": (
            {"history": {"outdated_count": 0}},
            "s1 and s2",
            "and asks for confirmation.",
        ),
        "managed": (
            {"settings": {"managed": True}},
            "Too few voters are responding to form a quorum.",
            "the data would be lost.",
        ),
    },
)
def test_an_outage_is_reported_when_two_observations_show_it(changes, start, end):
    first = warnings.warn_of_outage(override_context(BLOCKED, **changes))
    assert not join_messages(first)
    plan = warnings.warn_of_outage(first.context)
    assert plan.actions[0].headline.event == "outage"
    message = join_messages(plan)
    assert message.startswith(f"waits for nodes that are unreachable or not ready: {start}")
    assert message.endswith(end)


@parametrize_by_id(
    "changes",
    {
        "there is none": {"history": {"down_since": None}},
        "it is young": {"history": {"down_since": 956}},
        "a node was just released": {"poll": {"steps": (build_done_step(StepKind.RELEASE, 956),)}},
        "unlocked": {"observation": with_state(BLOCKED.observation, unlock=UNLOCK)},
        "between two steps": {"next_round_seconds": 0},
        "no advice": {"observation": DEPLOYING},
        "no managed node is left": {
            "history": {"outdated_count": 0},
            "settings": {"managed": True},
        },
        "the last tasks start": {"history": {"outdated_count": 0}, "observation": STARTING},
    },
)
def test_outage_warning_is_not_sent_if_the_outage_is_brief_or_needs_no_action(changes):
    assert warnings.warn_of_outage(override_context(BLOCKED, **changes)) is None


LATE = build_poll_context(history={"progress_at": 100}, poll={"waits_for": "It is full."})
LOADS = {"loading": Loading("n2", 999), "awaited_since": 100}
NEEDED = {
    "observation": observe_sketch(NONE_REPLACED, RUNNING, n1=reporting(needed="has the only copy")),
    "poll": {"due": (DueNode("n1", ReplacementReason.OUTDATED, Rule.QUORUM_NEEDS_IT),)},
}


@parametrize_by_id(
    "changes, title, words",
    {
        "no rule": ({}, "waits", "It is full. The deployment has been blocked for 15 minutes."),
        "a rule": ({"poll": {"rule": Rule.NO_ROOM}}, "waits", "by the no-room rule for"),
        "a failed step": (
            {"next_round_seconds": 1},
            "waits",
            "Next: fix the problem that is blocking the deployment.",
        ),
        "with advice": (
            {"observation": AWAITING_SNAPSHOT.observation},
            "waits",
            "Next: fix the snapshot error",
        ),
        "the server needs the node": (NEEDED, "can spare no node", "It is full."),
        "loading, but not awaited": (
            {"history": LOADS | {"awaited_since": None}},
            "waits",
            "is full",
        ),
    },
)
def test_a_delay_is_reported_once_for_each_node(changes, title, words):
    plan = warnings.warn_of_delay(override_context(LATE, **changes))
    assert plan.actions[0].headline == Headline(Event.WAITS, title)
    assert words in join_messages(plan)
    assert not join_messages(warnings.warn_of_delay(plan.context))
    assert join_messages(
        warnings.warn_of_delay(override_context(plan.context, history={"outdated_count": 1}))
    )


def test_a_node_that_loads_for_long_is_reported():
    plan = warnings.warn_of_delay(override_context(LATE, history=LOADS))
    assert "n2 is still loading its data after 15 minutes" in join_messages(plan)
    assert plan.context.poll.history.notified == ("loading",)


@parametrize_by_id(
    "changes",
    {
        "in time": {"history": {"progress_at": 101}},
        "a step was taken": {"next_round_seconds": 0},
        "it loads in time": {"history": LOADS | {"awaited_since": 101}},
        "it has stopped loading": {"history": LOADS | {"loading": Loading("n2", 100)}},
        "an outage": {"history": {"down_since": 990}},
        "a snapshot": {"poll": {"rule": Rule.SNAPSHOT}},
    },
)
def test_delay_warning_is_not_sent_before_the_node_timeout_or_for_other_known_causes(changes):
    assert warnings.warn_of_delay(override_context(LATE, **changes)) is None
