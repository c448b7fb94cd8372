"""A member list that we confirm by the voters' terms is the one in force, whatever has happened.

Held against histories of a small Raft: the truth is what a quorum has committed.
"""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.servers.http.control import NOT_TOLD, HttpRaft, HttpStatus, read_status
from quorumshift.servers.statuses import UnreachableReason
from tests.servers.http.histories import History, Member

pytestmark = pytest.mark.extended

RUNS = 150
WHERE = {name: f"10.0.0.{at}" for at, name in enumerate("abcde", 1)}
NAMES = {address: name for name, address in WHERE.items()}
SILENT = 0.3
"""The share of questions that get no answer."""


class Told(HttpRaft):
    """Asks the members of a history. ``passes``: time does between two answers, and some answers
    are lost."""

    def __init__(self, history: History, *, passes: bool = True) -> None:
        self.passes = passes
        super().__init__(1)
        self.history = history
        self.when_led: set[frozenset[str]] = set()
        """What was in force when a leader answered."""

    def is_committed(self, member: Member) -> bool:
        return member.config_index() <= member.committed

    def _ask_all(
        self, addresses: Sequence[str], seconds: float
    ) -> list[HttpStatus | UnreachableReason]:
        return [self._status(one, seconds) for one in addresses]

    def _status(self, address: str, seconds: float) -> HttpStatus | UnreachableReason:
        if self.passes:
            for _ in range(self.history.chance.randrange(12)):
                self.history.step()
            if self.history.chance.random() < SILENT:
                return UnreachableReason(f"{address}: no answer")
        name = NAMES[address]
        member = self.history.members[name]
        config = member.config()
        if member.leads:
            self.when_led.add(self.history.truth)
        return read_status(
            address,
            {
                "id": name,
                "cluster": "ours",
                "term": member.term,
                "leader": name if member.leads else member.follows,
                "lastIndex": len(member.log),
                "appliedIndex": member.committed,
                "members": [
                    {"id": one, "address": WHERE[one], "role": "voter"} for one in sorted(config)
                ],
                "membersCommitted": self.is_committed(member),
            },
        )


@pytest.mark.parametrize(("said", "kept"), [("ours", "ours"), (NOT_TOLD, "")])
def test_a_report_has_the_id_of_its_cluster(said, kept):
    member = {"id": "a", "address": WHERE["a"], "role": "voter"}
    log = {"term": 1, "lastIndex": 1, "appliedIndex": 1, "membersCommitted": True}
    status = read_status(WHERE["a"], {"id": "a", "cluster": said, "members": [member], **log})
    assert status.report.cluster == kept


def confirmed(seed: int) -> int:
    """How many looks at one history were confirmed. Each of them told the truth."""
    history, count = History(seed), 0
    for _ in range(40):
        for _ in range(history.chance.randrange(30)):
            history.step()
        told = Told(history)
        view = told.observe(history.chance.sample([*NAMES], history.chance.randint(1, len(NAMES))))
        if view.membership is MemberListSource.CONFIRMED:
            count += 1
            members = frozenset(one.raft_id for one in view.members)
            assert members in told.when_led, (seed, members, told.when_led)
    return count


def test_what_is_confirmed_is_in_force() -> None:
    assert sum(map(confirmed, range(RUNS))) > RUNS / 2


@pytest.mark.parametrize("term", [2, 1])
def test_a_leader_that_the_others_have_left_confirms_nothing(term: int) -> None:
    """It was cut off. The others have elected another one, and removed it. openraft may do that
    within one term (``leader_id.md`` in its documentation)."""
    history = History(0)
    old, left = history.members["a"], frozenset("bc")
    old.term, old.leads, old.log, old.committed = 1, True, [*old.log, (1, None)], 2
    for name in left:
        member = history.members[name]
        member.term, member.follows = term, "b"
        member.log, member.committed = [*old.log, (term, None), (term, left)], 4
    history.members["b"].leads, history.alone = True, "a"
    told = Told(history, passes=False)
    assert told.observe([WHERE["a"]]).membership is MemberListSource.LOCAL
    seen = told.observe([WHERE[one] for one in "abc"])
    assert seen.membership is MemberListSource.CONFIRMED
    assert {one.raft_id for one in seen.members} == left


def test_a_list_that_is_not_committed_may_never_be(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Told, "is_committed", lambda self, member: True)
    with pytest.raises(AssertionError):
        sum(map(confirmed, range(RUNS)))


@pytest.mark.parametrize(("ahead", "heard"), [("c", "ab"), ("bc", "abc")])
def test_a_voter_that_stands_for_election_alone_counts_as_silent(ahead: str, heard: str) -> None:
    """It was cut off, and has no pre-vote. If a quorum is ahead, there really is an election."""
    history = History(0)
    for name in "abc":
        member = history.members[name]
        member.term, member.follows = (9, None) if name in ahead else (1, "a")
    leader = history.members["a"]
    leader.leads, leader.log, leader.committed = True, [*leader.log, (1, None)], 2
    seen = Told(history, passes=False).observe([WHERE[one] for one in "abc"])
    assert {one.raft_id for one in seen.reports.values()} == set(heard)
