"""What ``raft check`` finds in a cluster in memory that breaks one rule at a time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import count
from typing import Any

import pytest

from quorumshift.doctor.checks import Group
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole, RaftView
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import Transient
from quorumshift.probe.raft_check import NOBODY, RaftCheck
from quorumshift.servers.base import NodeApi
from tests.domain.strategies import NEITHER
from tests.servers.memory_cluster import SETTLED, MemoryCluster, MemoryNode
from tests.servers.memory_raft import MemoryRaft
from tests.usecases.service import MemoryClock

POLICY = Policy(settle_deadline_seconds=2)
NOT_SHOWN = "the request succeeded, but the leader's member list does not show the change"
OF_A_CLUSTER = ("every node answers", "member list", "health", "handover")
OF_A_SPARE = ("admission", "repetition", "promotion", "removal")
UNKNOWN = "members that do not exist"


class Nodes(MemoryRaft):
    """A settled cluster and its clock. The nodes a, b, c have the ids 1, 2, 3, and a leads. The
    spare d starts when it is a member.

    ``distort``: what becomes of each view. ``meanwhile``: what happens in each pause. ``busy``:
    changes that are answered with not yet. ``calls``: each change, and whom it was asked of.
    """

    def __init__(self, addresses: str = "abc") -> None:
        self.cluster = MemoryCluster(addresses)
        super().__init__(self.cluster)
        MemoryClock(self.cluster).sleep(SETTLED)
        self.distort: Callable[[RaftView], RaftView] = lambda view: view
        self.meanwhile: Callable[[], object] = lambda: None
        self.busy: set[str] = set()
        self.silent: dict[str, str] = {}
        self.calls: list[str] = []

    def check(self, named: str = "abc", **more: Any) -> RaftCheck:
        return RaftCheck(self, self, POLICY, named, **more)

    def now(self) -> float:
        return self.cluster.now

    def sleep(self, seconds: float) -> None:
        if spare := self.cluster.at("d"):
            spare.up = True
        MemoryClock(self.cluster).sleep(seconds)
        self.meanwhile()

    def why_unreachable(self, address: str) -> str:
        return self.silent.get(address, "")

    def observe(self, addresses: Sequence[str]) -> RaftView:
        return self.distort(super().observe(addresses))

    def _through(self, what: str, via: Sequence[str], change: Callable[[MemoryNode], None]) -> None:
        self.calls.append(f"{what} via {''.join(via)}")
        if what in self.busy:
            raise Transient("busy")
        super()._through(what, via, change)

    def as_before(self) -> bool:
        return (self.cluster.leader, self.cluster.config()) == ("1", self.cluster.log[0])


def told(group: Group) -> list[str]:
    return [f"{one.state} {one.name}: {one.seen}" for one in group.checks]


def amiss(group: Group) -> list[str]:
    return [line for line in told(group) if not line.startswith("ok")]


def skipped(why: str, *names: str) -> list[str]:
    return [f"skip {name}: because {why}" for name in names]


def reporting(address: str, **changed: Any) -> Callable[[RaftView], RaftView]:
    return lambda view: replace(
        view,
        reports={
            at: replace(one, **changed) if at == address else one
            for at, one in view.reports.items()
        },
    )


def unconfirmed(view: RaftView) -> RaftView:
    return replace(
        view, members=(), membership=MemberListSource.UNKNOWN, unknown=("No list.", "Wait.")
    )


def test_a_labelled_replica_is_not_taken_for_a_task() -> None:
    nodes = Nodes()
    nodes.admit("d", ["a"])
    nodes.sleep(1)
    nodes.distort = lambda view: replace(
        view, members=tuple(replace(one, replica=one.address == "d") for one in view.members)
    )
    assert amiss(nodes.check("abcd").reads()) == []
    nodes.dialect = replace(nodes.dialect, learners_in_all=1)
    assert "d is a learner outside this service" in " ".join(amiss(nodes.check("abcd").reads()))


def test_reading_changes_nothing_and_counts_each_node_once() -> None:
    nodes = Nodes()
    assert told(nodes.check("abca").reads()) == [
        "ok status: all 3 nodes returned a valid status",
        "ok members: a, b, c",
        "ok every node answers: all 3 members responded",
        "ok member list: confirmed",
        "ok health: 3 of 3 voters are healthy (leader a, term 2). The cluster can tolerate "
        "1 failure (1 required).",
        "ok handover: possible in 15 steps, with a minimum failure tolerance of 1: "
        "lock, admit, promote, remove, "
        "release, lock, admit, promote, remove, transfer, release, lock, admit, promote, remove",
    ]
    assert nodes.calls == []


@pytest.mark.parametrize(
    ("unworkable", "fix"),
    [
        ((), "see docs/raft-over-http.yaml for the required fields"),
        (("TLS.", "Set raft.tls."), "TLS. Set raft.tls. (For this command, use an https:// URL.)"),
        (
            ("raft.grpc, raft.tls_name",),
            "raft.grpc, raft.tls_name "
            "(For this command, pass the name with --tls-name; add --grpc.)",
        ),
    ],
)
def test_silent_nodes_are_named_with_what_helps(unworkable: tuple[str, ...], fix: str) -> None:
    nodes = Nodes()
    nodes.silent = {"a": "a is mute", "c": "c is mute"}
    nodes.distort = lambda view: replace(view, unsupported=unworkable)
    found = nodes.check().reads()
    rest = skipped("a node did not return a valid status", "members", *OF_A_CLUSTER)
    assert (told(found), found.checks[0].fix) == (["ng status: a is mute; c is mute", *rest], fix)


@pytest.mark.parametrize(
    ("named", "leader", "seen"),
    [
        ("ab", "1", "the cluster has members that you didn't pass: c"),
        ("abc", "a", "b reports 'a' as the leader, but no member has that ID"),
    ],
)
def test_the_members_must_be_the_nodes_that_were_named(named: str, leader: str, seen: str) -> None:
    nodes = Nodes()
    nodes.distort = reporting("b", leader=leader)
    rest = skipped("the member list doesn't match the nodes that you passed", *OF_A_CLUSTER)
    assert amiss(nodes.check(named).reads()) == [f"ng members: {seen}", *rest]


def test_nodes_that_tell_their_status_and_want_a_user_are_not_asked_for_a_change() -> None:
    nodes = Nodes()
    nodes.distort = lambda view: replace(view, unsupported=("Set raft.secret.",))
    assert told(nodes.check().reads())[0] == "ng status: the nodes denied access"
    nodes.check().changes("d")
    assert nodes.calls == []


def test_without_a_member_list_the_id_of_the_leader_is_not_blamed() -> None:
    nodes = Nodes()
    nodes.distort = unconfirmed
    assert amiss(nodes.check().reads())[0] == "ng member list: unknown. No list. Wait."


def test_every_change_is_asked_of_the_leader_first_and_is_undone() -> None:
    nodes = Nodes()
    assert told(nodes.check().changes("d")) == [
        f"ok {UNKNOWN}: removing an unknown member is a no-op, and promoting one is rejected",
        "ok leadership: transferred to b and back",
        "ok admission: d is a learner",
        "ok repetition: d is a learner",
        "ok promotion: d is a voter",
        "ok removal: d is no longer a member",
    ]
    assert nodes.calls == [
        *(f"remove {NOBODY} via {one}" for one in "abc"),
        f"promote {NOBODY} via abc",
        "move leadership to 2 via abc",
        "move leadership to 1 via bac",
        *["admit d via abc"] * 2,
        *["promote 4 via abc"] * 2,  # at first it has not caught up
        "remove 4 via abc",
        f"remove {NOBODY} via abc",
    ]
    assert nodes.as_before()


def test_the_id_of_nobody_survives_as_a_number_in_json() -> None:
    nodes = Nodes()
    nodes.check().changes("")
    sent = nodes.asked[0].removeprefix("remove ")
    assert f"{float(sent):.0f}" == sent


def test_a_cluster_that_is_not_well_is_not_changed() -> None:
    silent, unsure = Nodes(), Nodes()
    silent.silent, unsure.distort = {"c": "mute"}, unconfirmed
    why = "the cluster is unhealthy, so a change would be unsafe"
    for nodes, named in ((silent, "abc"), (unsure, "abc"), (Nodes(), "ab")):
        found = told(nodes.check(named).changes("d"))
        assert (found, nodes.calls) == (skipped(why, UNKNOWN, "leadership", *OF_A_SPARE), [])


@pytest.mark.parametrize(
    ("spare", "why"),
    [("", "you didn't pass a spare node with --spare"), ("c", "c is already a member")],
)
def test_only_a_node_outside_is_admitted_and_removed(spare: str, why: str) -> None:
    nodes = Nodes()
    assert amiss(nodes.check().changes(spare)) == skipped(why, *OF_A_SPARE)
    assert nodes.as_before()


def test_leadership_moves_only_from_a_leader_to_another_voter() -> None:
    alone, leaderless = Nodes("ab"), Nodes("ab")
    alone.cluster.commit({"1": RaftRole.VOTER, "2": RaftRole.LEARNER})
    leaderless.distort = reporting("a", leader=None)
    for nodes, why in ((alone, "there is only one voter"), (leaderless, "there is no leader")):
        assert told(nodes.check("ab").changes(""))[1:2] == skipped(why, "leadership")


def test_a_leader_of_an_earlier_term_does_not_count() -> None:
    nodes = Nodes()
    nodes.distort = reporting("c", leader="3", term=1)
    assert amiss(nodes.check("cba").changes("d")) == []


@pytest.mark.parametrize(
    ("how", "change", "name", "seen"),
    [
        (
            "busy",
            f"remove {NOBODY}",
            UNKNOWN,
            "removing an unknown member must succeed (204), but failed: busy",
        ),
        (
            "lying",
            f"promote {NOBODY}",
            UNKNOWN,
            "promoting an unknown member must be rejected (409), but succeeded",
        ),
        (
            "busy",
            f"promote {NOBODY}",
            UNKNOWN,
            "promoting an unknown member must be rejected (409), "
            "but returned a retryable error: busy",
        ),
        (
            "lying",
            "move leadership to 2",
            "leadership",
            f"could not transfer leadership to b: {NOT_SHOWN} (retried for 2 s)",
        ),
        (
            "busy",
            "move leadership to 1",
            "leadership",
            "could not transfer leadership to a: busy (retried for 2 s)",
        ),
        ("refusing", "promote 4", "promotion", "Cannot promote 4: a answered no"),
        ("lying", "promote 4", "promotion", NOT_SHOWN),
        ("lying", "remove 4", "removal", NOT_SHOWN),
    ],
)
def test_a_wrong_answer_to_a_change_is_named(how: str, change: str, name: str, seen: str) -> None:
    nodes = Nodes()
    getattr(nodes, how).add(change)
    spare = "d" if name in OF_A_SPARE else ""
    found = [line for line in told(nodes.check().changes(spare)) if f" {name}:" in line]
    assert found == [f"ng {name}: {seen}"]


def test_a_change_is_repeated_as_long_as_the_policy_says() -> None:
    nodes = Nodes()
    nodes.busy, began = {"move leadership to 2"}, nodes.now()
    nodes.check().changes("")
    assert nodes.now() - began == POLICY.settle_deadline_seconds


def test_a_removal_that_works_only_the_second_time_has_failed() -> None:
    nodes = Nodes()
    nodes.lying = {"remove 4"}
    nodes.meanwhile = lambda: nodes.lying.difference_update(nodes.asked)
    assert amiss(nodes.check().changes("d")) == [f"ng removal: {NOT_SHOWN}"]


def test_an_admission_that_comes_through_late_is_undone_too() -> None:
    nodes = Nodes()
    nodes.lying = {"admit d"}
    nodes.meanwhile = lambda: MemoryRaft(nodes.cluster).admit("d", "a")
    rest = skipped("admission failed", "repetition", "promotion")
    assert amiss(nodes.check().changes("d")) == [f"ng admission: {NOT_SHOWN}", *rest]
    assert (nodes.asked[-1], nodes.as_before()) == ("remove 4", True)


def test_a_list_that_is_not_confirmed_proves_nothing() -> None:
    nodes = Nodes()
    nodes.distort = lambda view: unconfirmed(view) if nodes.cluster.at("d") else view
    assert amiss(nodes.check().changes("d")) == [
        "ng admission: No list. Wait. (retried for 2 s)",
        *skipped("admission failed", "repetition", "promotion"),
        "ng removal: No list. Wait. (retried for 2 s)",
    ]
    assert nodes.asked[-1] == "admit d"


@pytest.mark.parametrize(
    ("report", "seen"),
    [
        (
            {"raft_id": "x"},
            "the leader lists the node's ID as '4', but the node reports 'x'; the IDs must match",
        ),
        ({"leader": "2"}, "d reports '2' as the leader, but the leader is '1'"),
        (
            {"last_index": 2, "applied_index": 2},
            "d became a voter while 251 entries behind the leader",
        ),
        ({"applied_index": 3}, ""),
    ],
)
def test_a_new_voter_must_know_itself_and_follow_closely(report: dict[str, Any], seen: str) -> None:
    nodes = Nodes()
    nodes.distort = lambda view: reporting("d", **report)(reporting("a", last_index=253)(view))
    assert amiss(nodes.check().changes("d")) == ([f"ng promotion: {seen}"] if seen else [])
    assert nodes.as_before()


def test_a_new_voter_has_time_to_learn_who_leads() -> None:
    nodes = Nodes()
    learnt = nodes.now() + 1
    nodes.distort = lambda view: reporting("d", leader=None)(view) if nodes.now() < learnt else view
    assert amiss(nodes.check().changes("d")) == []


@pytest.mark.parametrize(("why", "seen"), [("", "d did not respond"), ("d is mute", "d is mute")])
def test_a_new_voter_must_answer(why: str, seen: str) -> None:
    nodes = Nodes()
    nodes.silent = {"d": why}
    nodes.distort = lambda view: replace(view, reports={at: view.reports[at] for at in "abc"})
    assert amiss(nodes.check().changes("d")) == [f"ng promotion: {seen}"]


@pytest.mark.parametrize(
    ("looks", "found"),
    [(1, ["ng promotion: d reports '4' as the leader, but the leader is '1'"]), (2, [])],
)
def test_a_new_voter_must_still_follow_at_the_next_look(looks: int, found: list[str]) -> None:
    """After so many looks it leaves, and leads a cluster of its own."""
    nodes, seen = Nodes(), count()

    def left(view: RaftView) -> RaftView:
        if len(nodes.cluster.voters()) == 3 or next(seen) < looks:
            return view
        return reporting("d", leader="4", term=9)(replace(view, members=view.members[:3]))

    nodes.distort = left
    assert amiss(nodes.check().changes("d")) == found


def test_a_spare_that_leads_hands_over_to_a_voter_before_it_is_removed() -> None:
    nodes = Nodes()
    nodes.cluster.commit({"3": RaftRole.LEARNER, "1": RaftRole.VOTER, "2": RaftRole.VOTER})
    nodes.learners = 2

    def elected(view: RaftView) -> RaftView:
        if nodes.asked[-2:] == ["promote 4"] * 2:
            nodes.cluster.leader = "4"
        return replace(view, members=(*view.members[3:], *view.members[:3]))

    nodes.distort = elected
    assert told(nodes.check().changes("d"))[-1] == "ok removal: d is no longer a member"
    assert nodes.calls[-3:-1] == ["move leadership to 1 via dabc", "remove 4 via abc"]


@pytest.mark.parametrize(
    ("after", "first"),
    [
        (
            f"promote {NOBODY}",
            "ng leadership: could not transfer leadership to b: the check was interrupted",
        ),
        ("move leadership to 2", "ng admission: the check was interrupted"),
        ("admit d", "ng repetition: the check was interrupted"),
    ],
)
def test_after_an_interrupt_it_only_puts_back_what_it_changed(after: str, first: str) -> None:
    nodes = Nodes()
    found = nodes.check(stopped=lambda: after in nodes.asked).changes("d")
    assert (amiss(found)[0], nodes.as_before()) == (first, True)


class VoteAtOnce(Nodes):
    """An admission is answered when the node votes."""

    def admit(self, address: str, via: Sequence[str]) -> None:
        super().admit(address, via)
        self.sleep(SETTLED)
        self.promote("4", via)


def test_a_raft_is_not_asked_for_what_it_lacks() -> None:
    nodes = VoteAtOnce()
    nodes.dialect = NEITHER
    assert told(nodes.check().changes("d")) == [
        f"ok {UNKNOWN}: removing an unknown member is a no-op",
        *skipped(
            "this server can't transfer leadership (a handover stops the leader's task instead)",
            "leadership",
        ),
        "ok admission: d is a voter",
        "ok repetition: d is a voter",
        *skipped("this server doesn't support learners", "promotion"),
        "ok removal: d is no longer a member",
    ]
    assert nodes.as_before()


def test_a_raft_that_was_said_to_have_learners_is_found_out() -> None:
    assert amiss(VoteAtOnce().check().changes("d"))[0].startswith("ng admission")


def test_an_elected_spare_is_left_to_a_person_if_leadership_cannot_be_moved() -> None:
    class Elected(VoteAtOnce):
        def admit(self, address: str, via: Sequence[str]) -> None:
            super().admit(address, via)
            self.cluster.leader = "4"

    nodes = Elected()
    nodes.dialect = NEITHER
    assert (
        "d was elected leader; stop its process before removing it"
        in told(nodes.check().changes("d"))[-1]
    )
    assert not any(call.startswith(("move", "remove 4")) for call in nodes.calls)


@pytest.mark.parametrize(
    ("distort", "leader", "voters"),
    [
        (reporting("b"), "ok leader: the nodes report a as the leader", ""),
        (
            reporting("b", leader="2"),
            "ng leader: the nodes disagree: a and c report a as the leader; b reports b as the "
            "leader",
            "",
        ),
        (
            reporting("b", leader=None),
            "ng leader: the nodes disagree: a and c report a as the leader; b reports no leader",
            "",
        ),
        (
            unconfirmed,
            "ng leader: the nodes report a leader that isn't in the member list (ID '1')",
            "ng voters: No list. Wait.",
        ),
    ],
)
def test_an_api_with_gaps_is_read_as_far_as_it_goes(
    distort: Callable[[RaftView], RaftView], leader: str, voters: str
) -> None:
    nodes, api = Nodes(), NodeApi(gaps=("no `id`", "no `term`"))
    nodes.distort = distort
    assert told(nodes.check(api=api).reads())[2:] == [
        leader,
        voters or "ok voters: a, b, c (not confirmed by a quorum)",
        *skipped("this API doesn't report enough information", "member list", "health"),
        f"ng handover: {'; '.join(api.gaps)}",
    ]
