"""What an invocation knows at first, and what it keeps."""

from dataclasses import astuple

import pytest

from quorumshift.guard.model.loop_context import InputNotLoaded, Invocation, LoopContext, Notes
from tests.guard.contexts import IDENTITY, polling, reconciling


def test_a_reading_that_is_absent_says_its_name():
    with pytest.raises(InputNotLoaded, match="identity") as raised:
        _ = reconciling().identity
    assert raised.value.name == "identity"
    assert reconciling(identity=None).identity is None


def test_a_round_keeps_only_the_poll_the_notes_and_the_identity():
    known = polling(
        identity=IDENTITY, next_round_seconds=1, must_list_tasks=True, must_read_table=True
    )
    after = known.with_news("It is held.").next_round()
    assert (after.poll, after.notes.news) == (known.poll, ("It is held.",))
    assert after.inputs == {"identity": IDENTITY}
    assert not any(
        (after.has_decided, after.next_round_seconds, after.must_list_tasks, after.must_read_table)
    )


def test_an_invocation_begins_as_an_event_that_has_noted_nothing():
    assert not any(astuple(Invocation(0.0, None)))
    assert not any(astuple(Notes(allowed_steps=())))
    known = reconciling()
    assert LoopContext(known.settings, known.policy, known.invocation, 0, known.poll).inputs == {}
