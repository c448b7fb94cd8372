"""Tests the initial contents of a ``LoopContext``, and what it keeps between rounds of the loop."""

from dataclasses import astuple

import pytest

from guard_tests.contexts import IDENTITY, build_poll_context, build_reconciler_context
from quorumshift_guard.model.loop_context import InputNotLoaded, Invocation, LoopContext, Notes


def test_unloaded_input_raises_an_error_with_its_name():
    with pytest.raises(InputNotLoaded, match="identity") as raised:
        _ = build_reconciler_context().identity
    assert raised.value.name == "identity"
    assert build_reconciler_context(identity=None).identity is None


def test_a_round_keeps_only_the_poll_the_notes_and_the_identity():
    known = build_poll_context(
        identity=IDENTITY, next_round_seconds=1, must_list_tasks=True, must_read_table=True
    )
    after = known.with_news("It is held.").next_round()
    assert (after.poll, after.notes.news) == (known.poll, ("It is held.",))
    assert after.inputs == {"identity": IDENTITY}
    assert not any(
        (after.has_decided, after.next_round_seconds, after.must_list_tasks, after.must_read_table)
    )


def test_invocation_notes_and_inputs_are_empty_by_default():
    assert not any(astuple(Invocation(0.0, None)))
    assert not any(astuple(Notes(allowed_steps=())))
    known = build_reconciler_context()
    assert LoopContext(known.settings, known.policy, known.invocation, 0, known.poll).inputs == {}
