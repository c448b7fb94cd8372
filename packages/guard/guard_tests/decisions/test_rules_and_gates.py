"""Tests the ``RULES`` table and the gates, which are rules that block a whole deployment.

A *closed* gate blocks. ``test_rules`` covers the rules for a single node.
"""

from dataclasses import replace

import pytest

from guard_tests.contexts import (
    DEPLOYING,
    HEALTHY,
    HELD,
    NONE_REPLACED,
    ONE_REPLACED,
    RUNNING,
    UNLOCK,
    build_poll_context,
    build_reconciler_context,
    observe_sketch,
    override_context,
    parametrize_by_id,
    with_state,
)
from guard_tests.observations import DOWN
from guard_tests.situations import per_service, target
from quorumshift.domain.deployment.approval import HANDOVER, TRAFFIC, build_approval_decision
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.rules import Gate, Phase, Rule
from quorumshift_guard.decisions import verdict
from quorumshift_guard.decisions.gates import GateContext, approval_to_ask, closed_gates, stops_bake
from quorumshift_guard.decisions.rules import (
    RISKS_OF_SKIPPING,
    RULES,
    During,
    Row,
    describe_approval_point,
    row_of,
)
from quorumshift_guard.model.record import RecordStatus


def test_each_rule_has_a_row():
    assert set(RULES) == set(Rule)
    assert row_of(None) == Row()


COLUMNS = {
    "risk": "stabilising checks baking freeze snapshot copy-alarm no-room "
    "copies-unknown copies-differ",
    "undoes_swap": "service-missing bad-version held not-followed",
    "until_deadline": "paused approval freeze",
    "at_deadline": "approval",
    "lets_fix_in": "stabilising checks baking freeze snapshot",
    "spares_broken": "baking snapshot",
    "judges_version": "bad-version checks baking",
    "tasks_rest": "stabilising baking paused approval freeze",
    "is_slow": "baking paused approval freeze snapshot",
}


@pytest.mark.parametrize("column", COLUMNS)
def test_each_row_field_is_set_for_exactly_the_expected_rules(column):
    """``Row`` documents what each field in ``COLUMNS`` means."""
    assert [rule for rule in RULES if getattr(row_of(rule), column)] == COLUMNS[column].split()


def test_only_a_rule_that_names_its_risk_can_be_skipped():
    assert list(RISKS_OF_SKIPPING) == COLUMNS["risk"].split()


def test_an_approval_and_a_freeze_have_phases_of_their_own():
    phases = {rule: row.phase for rule, row in RULES.items() if row.phase is not Phase.REPLACING}
    assert phases == {Rule.APPROVAL: Phase.WAITING_FOR_APPROVAL, Rule.FREEZE: Phase.FROZEN}


def build_gate_context(observation=DEPLOYING, **changes):
    context = build_poll_context(
        observation, history={"outdated_count": 2, "targets": RUNNING.targets, "steady_since": 990}
    )
    return GateContext(observation, override_context(context, **changes).poll, observation.record)


def get_closed_gates(context, *skips):
    return {gate.rule: gate.why for gate in closed_gates(context, skips)}


ASKS = replace(RUNNING.metadata, approve=(TRAFFIC.name, HANDOVER.name))
NO_EXECUTION = {"deployment": build_reconciler_context().poll.deployment}


def context_closing_all_gates(left=2, status=RecordStatus.RUNNING, **poll):
    """Return a context with a cause for every gate. ``left`` is the number of outdated tasks."""
    record = replace(HELD, status=status, metadata=ASKS, paused="Kim", lacks_snapshot="it is full.")
    observation = with_state(observe_sketch(ONE_REPLACED, record), unlock=UNLOCK)
    observation = replace(observation, missing_services=("s3",), freeze_reason="It is Friday")
    fault = verdict.build_fault("VoterCrashed", "it crashed")
    history = {
        "outdated_count": left,
        "targets": per_service(target, "- new1 new1") if status is RecordStatus.RUNNING else {},
        "steady_since": 991,
        "fault": fault,
    }
    return replace(
        build_gate_context(observation, poll=poll, history=history), why_baking="n2 bakes."
    )


def test_closed_gates_are_listed_in_order_with_their_reasons():
    assert list(get_closed_gates(context_closing_all_gates()).items()) == [
        (Rule.BAD_VERSION, "it crashed"),
        (Rule.UNLOCKED, f"{UNLOCK.text} Run `quorumshift resume` to lock the voters again."),
        (Rule.NOT_FOLLOWED, "The deployment is not visible in ECS yet."),
        (Rule.STABILISING, "Waiting for the cluster to stabilize."),
        (Rule.CHECKS, "Running checks on n2."),
        (Rule.BAKING, "n2 bakes."),
        (Rule.PAUSED, "Paused by Kim. Run `quorumshift resume` to continue."),
        (Rule.APPROVAL, "Waiting for `quorumshift approve` before replacing the first node."),
        (Rule.FREEZE, "It is Friday"),
        (Rule.SNAPSHOT, "Waiting for a snapshot: it is full."),
    ]


@parametrize_by_id(
    "given, rules",
    {
        "no cause": (build_gate_context(), ""),
        "a rollback": (
            context_closing_all_gates(status=RecordStatus.ROLLING_BACK),
            "bad-version unlocked stabilising baking",
        ),
        "no execution": (
            context_closing_all_gates(status=RecordStatus.HELD, **NO_EXECUTION),
            "service-missing held not-followed stabilising",
        ),
        "no node is left": (
            context_closing_all_gates(left=0),
            "bad-version not-followed stabilising checks baking",
        ),
        "at rest": (build_gate_context(HEALTHY, history={"outdated_count": 0}), ""),
        "outdated tasks and no record": (build_gate_context(HEALTHY), "not-followed"),
        "an orphan": (
            build_gate_context(poll=NO_EXECUTION, history={"outdated_count": 0}),
            "not-followed",
        ),
        "the new node is down": (
            build_gate_context(observe_sketch(ONE_REPLACED, RUNNING, n2=DOWN)),
            "",
        ),
        "it was checked": (
            build_gate_context(
                observe_sketch(ONE_REPLACED, RUNNING), history={"checked": ("s2/new1/0",)}
            ),
            "",
        ),
    },
)
def test_only_the_gates_that_apply_to_the_situation_are_closed(given, rules):
    assert list(get_closed_gates(given)) == rules.split()


def test_gate_context_without_a_record_is_idle_and_ignores_a_freeze():
    given = build_gate_context(replace(HEALTHY, freeze_reason="It is Friday"))
    assert given.during is During.IDLE
    assert not any((given.why_bad, given.why_no_snapshot, given.paused_by, given.is_frozen))


def test_skipping_opens_the_baking_gate_but_not_the_checks_gate():
    """The checks gate stays closed so that the new node is still recorded."""
    skipping = get_closed_gates(context_closing_all_gates(), Rule.BAKING, Rule.CHECKS)
    assert get_closed_gates(context_closing_all_gates()).keys() - skipping.keys() == {Rule.BAKING}


def test_bake_waits_for_checks_and_continues_during_a_pause():
    rules = (Rule.CHECKS, Rule.BAKING, Rule.PAUSED)
    assert [stops_bake(Gate(rule, "")) for rule in rules] == [True, False, False]


QUESTION = HookResult("Pause", True, "", {TRAFFIC.request_key: ""})
ASKING = observe_sketch(NONE_REPLACED, replace(RUNNING, metadata=ASKS))


@parametrize_by_id(
    "approved, checked, missing",
    {
        "approved": (True, (), []),
        "rejected": (False, (), ["before replacing the first node"]),
        "a node is done": (True, ("a",), ["after replacing the first node"]),
    },
)
def test_approvals_are_required_before_and_after_the_first_node(approved, checked, missing):
    checks = (QUESTION, build_approval_decision(TRAFFIC, approved=approved, who="Kim"))
    given = build_gate_context(ASKING, poll={"checks": checks}, history={"checked": checked})
    assert [*map(describe_approval_point, given.unapproved)] == missing


@parametrize_by_id(
    "checks, notified, pause",
    {
        "only stored": ((QUESTION,), (), TRAFFIC),
        "only sent": ((), (TRAFFIC.name,), TRAFFIC),
        "both": ((QUESTION,), (TRAFFIC.name,), None),
    },
)
def test_an_approval_is_asked_for_until_it_is_stored_and_sent(checks, notified, pause):
    given = build_gate_context(ASKING, poll={"checks": checks}, history={"notified": notified})
    assert approval_to_ask(given) is pause
