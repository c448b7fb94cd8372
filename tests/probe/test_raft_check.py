"""Tests ``quorumshift raft check`` against an in-memory cluster that breaks one rule at a time.

``check("abc")`` passes the nodes a, b and c to the command. ``reads()`` runs the read-only checks,
and ``changes("d")`` tries membership changes with d as the spare node. Each result is ``ok``,
``ng`` (failed) or ``skip``. ``NOBODY`` is an ID that no member has.

``nodes.asked`` lists the requested changes, such as ``remove 4``.
"""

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
CLUSTER_CHECKS = ("every node answers", "member list", "health", "handover")
SPARE_NODE_CHECKS = ("admission", "repetition", "promotion", "removal")
UNKNOWN_MEMBER_CHECK = "members that do not exist"


class Nodes(MemoryRaft):
    """A stable cluster and its clock. The nodes a, b and c have the IDs 1, 2 and 3, and a leads.
    The spare node d gets ID 4, and starts once it's a member.

    ``distort``: modifies each view of the cluster before the check reads it.
    ``meanwhile``: runs during each pause.
    ``busy``, ``refusing``, ``lying``: the changes that get a retryable error, are rejected, or are
    acknowledged without being applied.
    ``silent``: the error for each unreachable address.
    ``calls``: each requested change, and the nodes that it was sent to, in order.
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

    def _through(
        self, description: str, via: Sequence[str], change: Callable[[MemoryNode], None]
    ) -> None:
        self.calls.append(f"{description} via {''.join(via)}")
        if description in self.busy:
            raise Transient("busy")
        super()._through(description, via, change)

    def as_before(self) -> bool:
        """Return whether the leader and the members are the same as at the start."""
        return (self.cluster.leader, self.cluster.config()) == ("1", self.cluster.log[0])


def format_results(group: Group) -> list[str]:
    return [f"{check.state} {check.name}: {check.seen}" for check in group.checks]


def list_failed_or_skipped(group: Group) -> list[str]:
    return [line for line in format_results(group) if not line.startswith("ok")]


def format_skipped(reason: str, *names: str) -> list[str]:
    return [f"skip {name}: because {reason}" for name in names]


def override_report(address: str, **changed: Any) -> Callable[[RaftView], RaftView]:
    """Return a ``distort`` function that changes the status that ``address`` reports."""
    return lambda view: replace(
        view,
        reports={
            node_address: replace(report, **changed) if node_address == address else report
            for node_address, report in view.reports.items()
        },
    )


def hide_member_list(view: RaftView) -> RaftView:
    return replace(
        view, members=(), membership=MemberListSource.UNKNOWN, unknown=("No list.", "Wait.")
    )


def test_a_labelled_read_replica_fails_the_check_only_at_the_learner_limit() -> None:
    nodes = Nodes()
    nodes.admit("d", ["a"])
    nodes.sleep(1)
    nodes.distort = lambda view: replace(
        view, members=tuple(replace(one, replica=one.address == "d") for one in view.members)
    )
    assert list_failed_or_skipped(nodes.check("abcd").reads()) == []
    nodes.dialect = replace(nodes.dialect, learners_in_all=1)
    assert "d is a learner outside this service" in " ".join(
        list_failed_or_skipped(nodes.check("abcd").reads())
    )


def test_reading_changes_nothing_and_counts_each_node_once() -> None:
    nodes = Nodes()
    assert format_results(nodes.check("abca").reads()) == [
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
def test_unreachable_nodes_fail_the_status_check_with_a_suggested_fix(
    unworkable: tuple[str, ...], fix: str
) -> None:
    nodes = Nodes()
    nodes.silent = {"a": "a is mute", "c": "c is mute"}
    nodes.distort = lambda view: replace(view, unsupported=unworkable)
    found = nodes.check().reads()
    rest = format_skipped("a node did not return a valid status", "members", *CLUSTER_CHECKS)
    assert (format_results(found), found.checks[0].fix) == (
        ["ng status: a is mute; c is mute", *rest],
        fix,
    )


@pytest.mark.parametrize(
    ("named", "leader", "seen"),
    [
        ("ab", "1", "the cluster has members that you didn't pass: c"),
        # An address instead of an ID.
        ("abc", "a", "b reports 'a' as the leader, but no member has that ID"),
    ],
)
def test_members_check_fails_on_an_omitted_member_or_an_unknown_leader_id(
    named: str, leader: str, seen: str
) -> None:
    nodes = Nodes()
    nodes.distort = override_report("b", leader=leader)
    rest = format_skipped(
        "the member list doesn't match the nodes that you passed", *CLUSTER_CHECKS
    )
    assert list_failed_or_skipped(nodes.check(named).reads()) == [f"ng members: {seen}", *rest]


def test_nodes_that_deny_access_fail_the_status_check_and_get_no_changes() -> None:
    nodes = Nodes()
    nodes.distort = lambda view: replace(view, unsupported=("Set raft.secret.",))
    assert format_results(nodes.check().reads())[0] == "ng status: the nodes denied access"
    nodes.check().changes("d")
    assert nodes.calls == []


def test_a_missing_member_list_is_reported_instead_of_an_unknown_leader_id() -> None:
    nodes = Nodes()
    nodes.distort = hide_member_list
    assert list_failed_or_skipped(nodes.check().reads())[:2] == [
        "skip every node answers: because no task is known to be a member",
        "ng member list: unknown. No list. Wait.",
    ]


def test_all_change_checks_pass_via_the_leader_and_restore_the_cluster() -> None:
    nodes = Nodes()
    assert format_results(nodes.check().changes("d")) == [
        f"ok {UNKNOWN_MEMBER_CHECK}: removing an unknown member is a no-op, "
        "and promoting one is rejected",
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
        f"remove {NOBODY} via abc",  # d is no longer listed, so a repeated removal has no ID
    ]
    assert nodes.as_before()


def test_the_nonexistent_member_id_is_exact_as_a_json_float() -> None:
    nodes = Nodes()
    nodes.check().changes("")
    sent = nodes.asked[0].removeprefix("remove ")
    assert f"{float(sent):.0f}" == sent


def test_change_checks_are_skipped_on_an_unhealthy_cluster() -> None:
    silent, unsure = Nodes(), Nodes()
    silent.silent, unsure.distort = {"c": "mute"}, hide_member_list
    why = "the cluster is unhealthy, so a change would be unsafe"
    for nodes, named in ((silent, "abc"), (unsure, "abc"), (Nodes(), "ab")):
        found = format_results(nodes.check(named).changes("d"))
        assert (found, nodes.calls) == (
            format_skipped(why, UNKNOWN_MEMBER_CHECK, "leadership", *SPARE_NODE_CHECKS),
            [],
        )


@pytest.mark.parametrize(
    ("spare", "why"),
    [("", "you didn't pass a spare node with --spare"), ("c", "c is already a member")],
)
def test_spare_node_checks_are_skipped_if_the_spare_is_missing_or_a_member(
    spare: str, why: str
) -> None:
    nodes = Nodes()
    assert list_failed_or_skipped(nodes.check().changes(spare)) == format_skipped(
        why, *SPARE_NODE_CHECKS
    )
    assert nodes.as_before()


def test_leadership_check_is_skipped_without_a_leader_or_a_second_voter() -> None:
    alone, leaderless = Nodes("ab"), Nodes("ab")
    alone.cluster.commit({"1": RaftRole.VOTER, "2": RaftRole.LEARNER})
    leaderless.distort = override_report("a", leader=None)
    for nodes, why in ((alone, "there is only one voter"), (leaderless, "there is no leader")):
        assert format_results(nodes.check("ab").changes(""))[1:2] == format_skipped(
            why, "leadership"
        )


def test_a_leadership_claim_from_an_earlier_term_is_ignored() -> None:
    nodes = Nodes()
    nodes.distort = override_report("c", leader="3", term=1)
    assert list_failed_or_skipped(nodes.check("cba").changes("d")) == []


@pytest.mark.parametrize(
    ("how", "change", "name", "seen"),
    [
        (
            "busy",
            f"remove {NOBODY}",
            UNKNOWN_MEMBER_CHECK,
            "removing an unknown member must succeed (204), but failed: busy",
        ),
        (
            "lying",
            f"promote {NOBODY}",
            UNKNOWN_MEMBER_CHECK,
            "promoting an unknown member must be rejected (409), but succeeded",
        ),
        (
            "busy",
            f"promote {NOBODY}",
            UNKNOWN_MEMBER_CHECK,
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
def test_a_wrong_response_to_a_change_fails_the_corresponding_check(
    how: str, change: str, name: str, seen: str
) -> None:
    nodes = Nodes()
    getattr(nodes, how).add(change)
    spare = "d" if name in SPARE_NODE_CHECKS else ""
    found = [line for line in format_results(nodes.check().changes(spare)) if f" {name}:" in line]
    assert found == [f"ng {name}: {seen}"]


def test_a_retryable_change_is_retried_until_the_settle_deadline() -> None:
    nodes = Nodes()
    nodes.busy, began = {"move leadership to 2"}, nodes.now()
    nodes.check().changes("")
    assert nodes.now() - began == POLICY.settle_deadline_seconds


def test_a_removal_that_works_only_the_second_time_has_failed() -> None:
    nodes = Nodes()
    nodes.lying = {"remove 4"}
    nodes.meanwhile = lambda: nodes.lying.difference_update(nodes.asked)
    assert list_failed_or_skipped(nodes.check().changes("d")) == [f"ng removal: {NOT_SHOWN}"]


def test_an_admission_that_takes_effect_late_fails_and_is_still_undone() -> None:
    nodes = Nodes()
    nodes.lying = {"admit d"}
    nodes.meanwhile = lambda: MemoryRaft(nodes.cluster).admit("d", "a")
    rest = format_skipped("admission failed", "repetition", "promotion")
    assert list_failed_or_skipped(nodes.check().changes("d")) == [
        f"ng admission: {NOT_SHOWN}",
        *rest,
    ]
    assert (nodes.asked[-1], nodes.as_before()) == ("remove 4", True)


@pytest.mark.parametrize(
    ("change", "api", "fix"),
    [
        ("admit d", NodeApi(), "respond to an admission only after the leader has committed it"),
        ("promote 4", NodeApi(), "promote a learner once it has caught up"),
        ("promote 4", NodeApi("etcd.md"), "look for the cause in the nodes' logs; see etcd.md"),
    ],
)
def test_a_failed_change_names_its_own_fix(change: str, api: NodeApi, fix: str) -> None:
    nodes = Nodes()
    nodes.lying = {change}
    [failed] = [one for one in nodes.check(api=api).changes("d").checks if one.state == "ng"]
    assert fix in failed.fix


def test_admission_and_removal_checks_fail_without_a_confirmed_member_list() -> None:
    nodes = Nodes()
    nodes.distort = lambda view: hide_member_list(view) if nodes.cluster.at("d") else view
    assert list_failed_or_skipped(nodes.check().changes("d")) == [
        "ng admission: No list. Wait. (retried for 2 s)",
        *format_skipped("admission failed", "repetition", "promotion"),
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
        ({"applied_index": 3}, ""),  # exactly 250 entries behind
    ],
)
def test_promotion_check_fails_on_a_wrong_id_a_wrong_leader_or_excessive_lag(
    report: dict[str, Any], seen: str
) -> None:
    """The leader is at index 253, and the default policy allows a lag of 250 entries."""
    nodes = Nodes()
    nodes.distort = lambda view: override_report("d", **report)(
        override_report("a", last_index=253)(view)
    )
    assert list_failed_or_skipped(nodes.check().changes("d")) == (
        [f"ng promotion: {seen}"] if seen else []
    )
    assert nodes.as_before()


def test_a_new_voter_has_time_to_learn_who_leads() -> None:
    nodes = Nodes()
    learnt = nodes.now() + 1
    nodes.distort = lambda view: (
        override_report("d", leader=None)(view) if nodes.now() < learnt else view
    )
    assert list_failed_or_skipped(nodes.check().changes("d")) == []


@pytest.mark.parametrize(("why", "seen"), [("", "d did not respond"), ("d is mute", "d is mute")])
def test_promotion_check_fails_if_the_new_voter_does_not_respond(why: str, seen: str) -> None:
    nodes = Nodes()
    nodes.silent = {"d": why}
    nodes.distort = lambda view: replace(view, reports={at: view.reports[at] for at in "abc"})
    assert list_failed_or_skipped(nodes.check().changes("d")) == [f"ng promotion: {seen}"]


@pytest.mark.parametrize(
    ("looks", "found"),
    [(1, ["ng promotion: d reports '4' as the leader, but the leader is '1'"]), (2, [])],
)
def test_promotion_check_requires_the_new_voter_to_follow_for_two_polls(
    looks: int, found: list[str]
) -> None:
    """After ``looks`` polls, the new voter leaves and leads a cluster of its own."""
    nodes, seen = Nodes(), count()

    def left(view: RaftView) -> RaftView:
        if len(nodes.cluster.voters()) == 3 or next(seen) < looks:
            return view
        return override_report("d", leader="4", term=9)(replace(view, members=view.members[:3]))

    nodes.distort = left
    assert list_failed_or_skipped(nodes.check().changes("d")) == found


def test_a_spare_that_leads_hands_over_to_a_voter_before_it_is_removed() -> None:
    nodes = Nodes()
    nodes.cluster.commit({"3": RaftRole.LEARNER, "1": RaftRole.VOTER, "2": RaftRole.VOTER})
    nodes.learners = 2

    def elected(view: RaftView) -> RaftView:
        if nodes.asked[-2:] == ["promote 4"] * 2:
            nodes.cluster.leader = "4"
        return replace(view, members=(*view.members[3:], *view.members[:3]))

    nodes.distort = elected
    assert format_results(nodes.check().changes("d"))[-1] == "ok removal: d is no longer a member"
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
def test_an_interrupted_check_fails_and_restores_the_cluster(after: str, first: str) -> None:
    nodes = Nodes()
    found = nodes.check(stopped=lambda: after in nodes.asked).changes("d")
    assert (list_failed_or_skipped(found)[0], nodes.as_before()) == (first, True)


class VoteAtOnce(Nodes):
    """A server without learners, where an admitted node votes immediately."""

    def admit(self, address: str, via: Sequence[str]) -> None:
        super().admit(address, via)
        self.sleep(SETTLED)
        self.promote("4", via)


def test_checks_for_unsupported_learners_and_leadership_transfer_are_skipped() -> None:
    nodes = VoteAtOnce()
    nodes.dialect = NEITHER
    assert format_results(nodes.check().changes("d")) == [
        f"ok {UNKNOWN_MEMBER_CHECK}: removing an unknown member is a no-op",
        *format_skipped(
            "this server can't transfer leadership (a handover stops the leader's task instead)",
            "leadership",
        ),
        "ok admission: d is a voter",
        "ok repetition: d is a voter",
        *format_skipped("this server doesn't support learners", "promotion"),
        "ok removal: d is no longer a member",
    ]
    assert nodes.as_before()


def test_admission_check_fails_if_a_supposed_learner_votes_immediately() -> None:
    assert list_failed_or_skipped(VoteAtOnce().check().changes("d"))[0].startswith("ng admission")


def test_an_elected_spare_is_not_removed_if_leadership_cannot_be_transferred() -> None:
    class Elected(VoteAtOnce):
        def admit(self, address: str, via: Sequence[str]) -> None:
            super().admit(address, via)
            self.cluster.leader = "4"

    nodes = Elected()
    nodes.dialect = NEITHER
    assert (
        "d was elected leader; stop its process before removing it"
        in format_results(nodes.check().changes("d"))[-1]
    )
    assert not any(call.startswith(("move", "remove 4")) for call in nodes.calls)


@pytest.mark.parametrize(
    ("distort", "leader", "voters"),
    [
        (override_report("b"), "ok leader: the nodes report a as the leader", ""),
        (
            override_report("b", leader="2"),
            "ng leader: the nodes disagree: a and c report a as the leader; b reports b as the "
            "leader",
            "",
        ),
        (
            override_report("b", leader=None),
            "ng leader: the nodes disagree: a and c report a as the leader; b reports no leader",
            "",
        ),
        (
            hide_member_list,
            "ng leader: the nodes report a leader that isn't in the member list (ID '1')",
            "ng voters: No list. Wait.",
        ),
    ],
)
def test_an_api_with_missing_fields_still_gets_the_leader_and_voter_checks(
    distort: Callable[[RaftView], RaftView], leader: str, voters: str
) -> None:
    nodes, api = Nodes(), NodeApi(gaps=("no `id`", "no `term`"))
    nodes.distort = distort
    assert format_results(nodes.check(api=api).reads())[2:] == [
        leader,
        voters or "ok voters: a, b, c (not confirmed by a quorum)",
        *format_skipped("this API doesn't report enough information", "member list", "health"),
        f"ng handover: {'; '.join(api.gaps)}",
    ]
