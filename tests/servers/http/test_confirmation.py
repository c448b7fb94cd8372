"""Tests that a member list that the HTTP adapter confirms from the voters' terms is really the
committed one.

The adapter observes simulated Raft histories of the nodes a to e (see ``histories.py``). A log
entry is ``(term, new voters or None)``.
"""

from collections.abc import Sequence

import pytest

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.servers.http.control import NOT_TOLD, HttpRaft, HttpStatus, read_status
from quorumshift.servers.statuses import UnreachableReason
from tests.servers.http.histories import History, Member

pytestmark = pytest.mark.extended

RUNS = 150
ADDRESS_BY_NAME = {name: f"10.0.0.{number}" for number, name in enumerate("abcde", 1)}
NAME_BY_ADDRESS = {address: name for name, address in ADDRESS_BY_NAME.items()}
LOST_RESPONSE_RATE = 0.3


class SimulatedHttpRaft(HttpRaft):
    """An adapter that reads statuses from a ``History``. If ``passes`` is true, the history
    advances between responses, and some responses are lost."""

    def __init__(self, history: History, *, passes: bool = True) -> None:
        self.passes = passes
        super().__init__(1)
        self.history = history
        self.when_led: set[frozenset[str]] = set()
        """The committed voters at each moment when a leader responded."""

    def is_committed(self, member: Member) -> bool:
        return member.config_index() <= member.committed

    def _ask_all(
        self, addresses: Sequence[str], seconds: float
    ) -> list[HttpStatus | UnreachableReason]:
        return [self._status(address, seconds) for address in addresses]

    def _status(self, address: str, seconds: float) -> HttpStatus | UnreachableReason:
        if self.passes:
            for _ in range(self.history.chance.randrange(12)):
                self.history.step()
            if self.history.chance.random() < LOST_RESPONSE_RATE:
                return UnreachableReason(f"{address}: no answer")
        name = NAME_BY_ADDRESS[address]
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
                    {"id": voter, "address": ADDRESS_BY_NAME[voter], "role": "voter"}
                    for voter in sorted(config)
                ],
                "membersCommitted": self.is_committed(member),
            },
        )


@pytest.mark.parametrize(("said", "kept"), [("ours", "ours"), (NOT_TOLD, "")])
def test_status_keeps_the_cluster_id_and_leaves_an_unreported_id_empty(said, kept):
    member = {"id": "a", "address": ADDRESS_BY_NAME["a"], "role": "voter"}
    log = {"term": 1, "lastIndex": 1, "appliedIndex": 1, "membersCommitted": True}
    status = read_status(
        ADDRESS_BY_NAME["a"], {"id": "a", "cluster": said, "members": [member], **log}
    )
    assert status.report.cluster == kept


def count_verified_confirmations(seed: int) -> int:
    """Observe a history 40 times, assert that each confirmed member list was the committed one, and
    return how many were confirmed."""
    history, count = History(seed), 0
    for _ in range(40):
        for _ in range(history.chance.randrange(30)):
            history.step()
        raft = SimulatedHttpRaft(history)
        view = raft.observe(
            history.chance.sample(
                [*NAME_BY_ADDRESS], history.chance.randint(1, len(NAME_BY_ADDRESS))
            )
        )
        if view.membership is MemberListSource.CONFIRMED:
            count += 1
            members = frozenset(member.raft_id for member in view.members)
            assert members in raft.when_led, (seed, members, raft.when_led)
    return count


def test_confirmed_member_list_is_the_committed_list_in_random_histories() -> None:
    # The helper checks each list. The minimum ensures that there were enough lists to check.
    assert sum(map(count_verified_confirmations, range(RUNS))) > RUNS / 2


@pytest.mark.parametrize("term", [2, 1])
def test_deposed_leaders_stale_member_list_is_not_confirmed(term: int) -> None:
    """Leader a is partitioned. The others have elected b and removed a. openraft can do that within
    one term (``leader_id.md`` in its documentation)."""
    history = History(0)
    old, left = history.members["a"], frozenset("bc")
    old.term, old.leads, old.log, old.committed = 1, True, [*old.log, (1, None)], 2
    for name in left:
        member = history.members[name]
        member.term, member.follows = term, "b"
        member.log, member.committed = [*old.log, (term, None), (term, left)], 4
    history.members["b"].leads, history.alone = True, "a"
    raft = SimulatedHttpRaft(history, passes=False)
    assert raft.observe([ADDRESS_BY_NAME["a"]]).membership is MemberListSource.LOCAL
    view = raft.observe([ADDRESS_BY_NAME[one] for one in "abc"])
    assert view.membership is MemberListSource.CONFIRMED
    assert {one.raft_id for one in view.members} == left


def test_wrong_list_is_confirmed_if_nodes_report_uncommitted_lists_as_committed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Shows that ``membersCommitted`` is necessary, and that the random histories can detect a
    wrong list."""
    monkeypatch.setattr(SimulatedHttpRaft, "is_committed", lambda self, member: True)
    with pytest.raises(AssertionError):
        sum(map(count_verified_confirmations, range(RUNS)))


@pytest.mark.parametrize(("ahead", "heard"), [("c", "ab"), ("bc", "abc")])
def test_voter_in_a_higher_term_is_ignored_unless_a_quorum_is_also_ahead(
    ahead: str, heard: str
) -> None:
    """Without pre-vote, a partitioned voter keeps raising its term. If a quorum is ahead, the
    election is real. ``heard`` lists the nodes whose reports are kept."""
    history = History(0)
    for name in "abc":
        member = history.members[name]
        member.term, member.follows = (9, None) if name in ahead else (1, "a")
    leader = history.members["a"]
    leader.leads, leader.log, leader.committed = True, [*leader.log, (1, None)], 2
    view = SimulatedHttpRaft(history, passes=False).observe([ADDRESS_BY_NAME[one] for one in "abc"])
    assert {one.raft_id for one in view.reports.values()} == set(heard)
