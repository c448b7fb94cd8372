"""Tests how the SnakeTron adapter builds a cluster view from node statuses and the ``servers``
table.

``build_extended_status("2", "1", members)`` describes node 2 following leader 1. A node served with
``first=True`` has only the original API, which reports the leader's ID but neither the node's own
nor the members. ``("7", 2)`` is a table row with ID "7" at ``world.at(2)``. Statuses default to
term 3 and log index 20. See ``world.py``.

A view's ``unknown`` lists the problems that make it uncertain.

``MemberStatus`` takes the ID, term, leader, last index, applied index, voters, capabilities and
open connections. ``answering(address)`` exempts a node from ``SHORT_TIMEOUT``.
"""

import contextlib
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.cluster.matching import build_cluster_observation
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
    NodeCapabilities,
    RaftMember,
    RaftRole,
    RaftView,
    Task,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import MissingResource, Transient
from quorumshift.servers.snaketron import relay
from quorumshift.servers.snaketron.control import SnaketronRaft
from tests.servers.bench import get_ids_by_address, get_roles_by_address
from tests.servers.snaketron.nodes import ScriptedNode, blackhole, build_member
from tests.servers.snaketron.world import (
    NOT_UP,
    SHORT_TIMEOUT,
    TIMEOUT,
    World,
    build_extended_status,
    build_original_status,
)

pytestmark = pytest.mark.extended

LEARNER, VOTER = RaftRole.LEARNER, RaftRole.VOTER


@pytest.fixture
def world() -> Iterator[World]:
    with contextlib.closing(World()) as world:
        yield world


def build_observation(world: World, view: RaftView, *numbers: int) -> ClusterObservation:
    """Combine the view with a ready blue task for each node number."""
    tasks = [Task(f"arn-{n}", world.at(n), Colour.BLUE, ready=True) for n in numbers]
    return build_cluster_observation(at=0, tasks=tasks, desired=len(tasks), view=view)


def test_extended_api_gives_a_confirmed_member_list_and_a_full_report_per_node(
    world: World,
) -> None:
    members = world.members(1, 2, learners=(3,))
    world.serve(
        1,
        ScriptedNode(
            build_extended_status("1", "2", world.members(1, 2), connections=7, applied=18)
        ),
    )
    world.serve(2, ScriptedNode(build_extended_status("2", "2", members, connections=9)))
    world.serve(3, ScriptedNode(build_extended_status("3", "2", [])))
    view = world.raft().observe([world.at(n) for n in (1, 2, 3)])

    assert view.membership is MemberListSource.CONFIRMED
    assert view.unknown == ()
    assert view.members == (
        RaftMember("1", world.at(1), VOTER),
        RaftMember("2", world.at(2), VOTER),
        RaftMember("3", world.at(3), LEARNER),
    )
    voters = frozenset("12")
    assert view.reports[world.at(1)] == MemberStatus(
        "1", 3, "2", 20, 18, voters, NodeCapabilities.FULL, 7
    )
    assert view.reports[world.at(2)] == MemberStatus(
        "2", 3, "2", 20, 20, voters, NodeCapabilities.FULL, 9
    )
    assert view.reports[world.at(3)] == MemberStatus(
        "3", 3, "2", 20, 20, None, NodeCapabilities.FULL, 0
    )


def test_member_list_comes_from_the_leader_with_the_highest_term(world: World) -> None:
    """An old leader that has not heard of its successor may still have been confirmed."""
    world.serve(1, ScriptedNode(build_extended_status("1", "1", world.members(1, 2, 3), term=3)))
    world.serve(2, ScriptedNode(build_extended_status("2", "2", world.members(1, 2, 3, 4), term=4)))
    view = world.raft().observe([world.at(1), world.at(2)])
    assert (len(view.members), view.membership, view.unknown) == (4, MemberListSource.CONFIRMED, ())


def test_without_a_leader_the_most_up_to_date_nodes_list_is_used_unconfirmed(world: World) -> None:
    world.serve(1, ScriptedNode(build_extended_status("1", "", world.members(1, 2), applied=19)))
    world.serve(2, ScriptedNode(build_extended_status("2", "", world.members(1, 2, 3), applied=20)))
    world.serve(3, ScriptedNode(NOT_UP))
    view = world.raft().observe([world.at(n) for n in (1, 2, 3)])

    assert view.membership is MemberListSource.LOCAL
    assert set(get_ids_by_address(view)) == {world.at(n) for n in (1, 2, 3)}
    assert view.reports[world.at(1)].leader is None
    (why,) = view.unknown
    assert f"list from {world.at(2)} may be out of date" in why
    assert f"{world.at(3)} returned UNAVAILABLE 'raft is not initialized'" in why
    assert "Raft has not started" in why


def test_leader_that_cannot_confirm_the_member_list_is_reported(world: World) -> None:
    world.serve(
        1, ScriptedNode(build_extended_status("1", "1", world.members(1, 2), confirmed=False))
    )
    view = world.raft().observe([world.at(1)])
    assert view.membership is MemberListSource.LOCAL
    assert f"the leader {world.at(1)} could not confirm the list" in view.unknown[0]


def test_follower_that_reports_its_own_id_as_the_leader_counts_as_having_no_leader(
    world: World,
) -> None:
    status = build_extended_status("1", "2", world.members(1, 2))
    status.leader_id = "1"
    world.serve(1, ScriptedNode(status))
    assert world.raft().observe([world.at(1)]).reports[world.at(1)].leader is None


def test_original_api_member_list_is_inferred_from_the_servers_table(world: World) -> None:
    """Followers report neither their ID nor the leader's address, so the IDs come from the table.
    Node 4 is ten entries behind, and so counts as a learner."""
    world.serve(1, ScriptedNode(build_original_status("2")), first=True)
    world.serve(2, ScriptedNode(build_original_status("2", leads=True)), first=True)
    world.serve(3, ScriptedNode(build_original_status("2", applied=11)), first=True)
    world.serve(4, ScriptedNode(build_original_status("2", applied=10)), first=True)
    rows = [(str(n), n) for n in (1, 2, 3, 4)]
    view = world.raft(*rows).observe([world.at(2)])  # the others are in the table

    assert (view.membership, view.unknown) == (MemberListSource.INFERRED, ())
    assert get_roles_by_address(view) == {
        world.at(1): VOTER,
        world.at(2): VOTER,
        world.at(3): VOTER,
        world.at(4): LEARNER,
    }
    assert view.reports[world.at(1)] == MemberStatus(
        "1", 3, "2", 20, 20, None, NodeCapabilities.LIMITED, None
    )
    assert view.reports[world.at(2)] == MemberStatus(
        "2", 3, "2", 20, 20, None, NodeCapabilities.LIMITED, None
    )


def test_inferred_list_reports_nodes_without_an_id_or_a_status(world: World) -> None:
    world.serve(1, ScriptedNode(build_original_status("1", leads=True)), first=True)
    world.serve(2, ScriptedNode(build_original_status("1")), first=True)
    world.serve(3, ScriptedNode(NOT_UP), first=True)
    raft = world.raft(("1", 1), ("3", 3))
    view = raft.observe([world.at(n) for n in (1, 2, 4)])

    assert view.membership is MemberListSource.INFERRED
    assert get_ids_by_address(view) == {world.at(1): "1"}
    unnamed, silent = view.unknown
    assert f"The Raft ID of {world.at(2)} is unknown" in unnamed
    assert f"{world.at(3)} as alive" in silent  # node 4 has no row, so it isn't reported
    assert "Raft has not started" in silent


def test_extended_api_node_without_a_member_list_is_left_out_of_an_inferred_list(
    world: World,
) -> None:
    """The node either hasn't joined or hasn't received the list yet, so its role would be a
    guess."""
    world.serve(1, ScriptedNode(build_original_status("1", leads=True)), first=True)
    world.serve(
        4, ScriptedNode(build_extended_status("4", "", [], term=0, applied=0, connections=6))
    )
    raft = world.raft(("1", 1), ("4", 4))
    view = raft.observe([])
    assert (view.membership, view.unknown) == (MemberListSource.INFERRED, ())
    assert get_ids_by_address(view) == {world.at(1): "1"}
    assert view.reports[world.at(4)].connections == 6

    world.serve(5, ScriptedNode(build_extended_status("5", "1", [])))
    (doubt,) = raft.observe([world.at(5)]).unknown
    assert f"{world.at(5)} (node 5) did not report whether it is a voter" in doubt


def test_original_api_member_list_is_unknown_without_a_leader(world: World) -> None:
    world.serve(1, ScriptedNode(build_original_status()), first=True)
    view = world.raft(("1", 1)).observe([world.at(1)])
    assert (view.members, view.membership) == ((), MemberListSource.UNKNOWN)
    assert len(view.unknown) == 1
    assert world.at(1) in view.reports


def test_extended_api_nodes_list_is_used_when_the_leader_has_only_the_original_api(
    world: World,
) -> None:
    world.serve(1, ScriptedNode(build_original_status("1", leads=True)), first=True)
    world.serve(2, ScriptedNode(build_original_status("1")), first=True)
    world.serve(
        4, ScriptedNode(build_extended_status("4", "1", world.members(1, 2, 3, learners=(4,))))
    )
    view = world.raft(*[(str(n), n) for n in (1, 2, 4)]).observe([world.at(4)])

    assert (view.membership, view.unknown) == (MemberListSource.INFERRED, ())
    assert get_roles_by_address(view)[world.at(3)] is VOTER
    assert get_roles_by_address(view)[world.at(4)] is LEARNER
    assert {one.capabilities for one in view.reports.values()} == set(NodeCapabilities)


def test_original_api_followers_get_their_ids_from_the_table_or_the_leaders_list(
    world: World,
) -> None:
    world.serve(1, ScriptedNode(build_extended_status("1", "1", world.members(1, 2, 3))))
    world.serve(2, ScriptedNode(build_original_status("1")), first=True)
    world.serve(3, ScriptedNode(build_original_status("1")), first=True)
    view = world.raft(("2", 2)).observe([world.at(n) for n in (1, 2, 3)])

    assert (view.membership, view.unknown) == (MemberListSource.CONFIRMED, ())
    assert {report.raft_id for report in view.reports.values()} == {"1", "2", "3"}


def test_table_row_that_contradicts_the_nodes_own_id_is_reported(world: World) -> None:
    world.serve(1, ScriptedNode(build_extended_status("1", "1", world.members(1, 2))))
    world.serve(2, ScriptedNode(build_extended_status("2", "1", world.members(1, 2))))
    view = world.raft(("1", 1), ("7", 2), ("2", 2)).observe([world.at(1), world.at(2)])

    assert view.membership is MemberListSource.CONFIRMED
    (doubt,) = view.unknown
    assert f"{world.at(2)} as node 7" in doubt
    assert "reports ID 2" in doubt
    assert "30 s" in doubt  # how long a row counts as alive after its last heartbeat
    assert view.reports[world.at(2)].raft_id == "2"  # the ID that the node reports wins


def test_two_nodes_with_the_same_id_are_reported(world: World) -> None:
    world.serve(1, ScriptedNode(build_extended_status("1", "1", world.members(1, 2))))
    for number in (2, 3):
        world.serve(number, ScriptedNode(build_extended_status("2", "1", world.members(1, 2))))
    view = world.raft().observe([world.at(n) for n in (1, 2, 3)])
    assert f"{world.at(2)} and {world.at(3)} both claim to be node 2" in view.unknown[0]


@pytest.mark.parametrize("first", [False, True])
def test_two_leaders_in_the_same_term_do_not_pass_the_health_check(
    world: World, first: bool
) -> None:
    """Whether they are members of one list or each has its own."""
    if first:
        world.serve(1, ScriptedNode(build_original_status("1", leads=True)), first=True)
        world.serve(4, ScriptedNode(build_original_status("4", leads=True)), first=True)
    else:
        world.serve(1, ScriptedNode(build_extended_status("1", "1", world.members(1, 2, 3))))
        world.serve(4, ScriptedNode(build_extended_status("4", "4", world.members(4, 5, 6))))
    view = world.raft().observe([world.at(1), world.at(4)])

    verdict = assess_health(build_observation(world, view, 1, 4), Policy(allow_inferred=True))
    assert verdict.decision is not Decision.PROCEED
    assert f"{world.at(4)} (node 4, term" in verdict.sentence or "2 nodes claim" in verdict.sentence
    assert {report.leader for report in view.reports.values()} == {"1", "4"}


@pytest.mark.parametrize("term", [1, 20])
def test_node_that_leads_a_separate_cluster_is_reported_and_is_not_a_voter(
    world: World, term: int
) -> None:
    world.serve(1, ScriptedNode(build_extended_status("1", "1", world.members(1, 2, 3), term=9)))
    world.serve(
        4,
        ScriptedNode(
            build_extended_status("4", "4", world.members(4), term=term, confirmed=term < 9)
        ),
    )
    view = world.raft().observe([world.at(1), world.at(4)])
    assert set(get_ids_by_address(view)) == {world.at(n) for n in (1, 2, 3)}
    assert "formed a separate cluster" in view.unknown[0]
    assert {node.address for node in build_observation(world, view, 1, 4).voters} == set(
        get_ids_by_address(view)
    )


def test_removed_nodes_open_connections_are_still_reported(world: World) -> None:
    world.serve(1, ScriptedNode(build_extended_status("1", "1", world.members(1, 2))))
    world.serve(3, ScriptedNode(build_extended_status("3", "", [], term=0, connections=5)))
    view = world.raft().observe([world.at(1), world.at(3)])
    assert (view.membership, view.unknown) == (MemberListSource.CONFIRMED, ())
    assert view.reports[world.at(3)].connections == 5


def test_node_at_a_voters_address_with_a_different_id_is_a_non_member(world: World) -> None:
    """A replacement that got the address of a dead voter, or a process that was removed."""
    listed = [build_member("1", world.at(1)), build_member("9", world.at(2))]
    world.serve(1, ScriptedNode(build_extended_status("1", "1", listed)))
    world.serve(2, ScriptedNode(build_extended_status("2", "1", listed)))
    view = world.raft().observe([world.at(1), world.at(2)])
    assert get_ids_by_address(view)[world.at(2)] == "9"
    seen = build_observation(world, view, 1, 2)
    assert [(n.address, n.task, n.raft_id, n.report is None) for n in seen.nodes] == [
        (world.at(1), "arn-1", "1", False),
        (world.at(2), "arn-2", None, True),
        (f"{world.at(2)} (member 9)", None, "9", True),
    ]
    assert seen.unknown == ()


def test_two_members_at_the_same_address_both_count_and_make_the_health_check_wait(
    world: World,
) -> None:
    listed = [
        *(build_member(str(n), world.at(n)) for n in (1, 2, 3)),
        build_member("9", world.at(3)),
    ]
    for number in (1, 2, 3):
        world.serve(number, ScriptedNode(build_extended_status(str(number), "1", listed)))
    seen = build_observation(world, world.raft().observe([world.at(n) for n in (1, 2, 3)]), 1, 2, 3)
    verdict = assess_health(seen, Policy(tolerance=0))
    assert (len(verdict.evidence.voters), verdict.evidence.quorum) == (4, 3)
    assert verdict.decision is Decision.WAIT
    assert f"Members 3 and 9 have the same address, {world.at(3)}" in verdict.sentence


def test_transient_table_error_is_reported_in_the_view_but_a_permanent_error_is_raised(
    world: World,
) -> None:
    world.serve(1, ScriptedNode(build_extended_status("1", "1", world.members(1))))
    table = world.table()
    raft = SnaketronRaft(world.nodes.port, registry=table)

    table.error = Transient("The database does not answer. Look again")
    view = raft.observe([world.at(1)])
    assert view.membership is MemberListSource.CONFIRMED
    assert view.unknown == (
        "Could not read the servers table: The database does not answer. Look again.",
    )
    table.error = None
    table.unknown = ("Row 5 is alive and has no address.",)
    assert raft.observe([world.at(1)]).unknown == table.unknown
    table.error = MissingResource("There is no table of servers")
    with pytest.raises(MissingResource):
        raft.observe([world.at(1)])


def test_member_list_is_unknown_without_any_address_to_query(world: World) -> None:
    view = world.raft().observe([])
    assert (view.members, view.membership, view.reports) == ((), MemberListSource.UNKNOWN, {})
    assert view.unknown == ("There are no node addresses to query.",)


INVALID_STATUSES: dict[str, tuple[dict[str, object], str]] = {
    "odd-id": ({"node_id": "one", "leader_id": ""}, "'one' is not a valid Raft ID"),
    "odd-leader": ({"leader_id": "1\n2"}, "is not a valid Raft ID"),
    "leads-unnamed": ({"is_leader": True, "leader_id": ""}, "reports no Raft ID"),
    "leads-as-another": ({"is_leader": True, "leader_id": "2"}, "reports node 2 as the leader"),
    "no-member-id": ({"members": [build_member("", "127.0.0.9")]}, "has no ID"),
    "no-address": ({"members": [build_member("3", "game.example")]}, "expected IP:port"),
    "twice": (
        {"members": [build_member("3", "127.0.0.9"), build_member("3", "127.0.0.8")]},
        "same ID",
    ),
}


@pytest.mark.parametrize(("fields", "why"), INVALID_STATUSES.values(), ids=INVALID_STATUSES.keys())
def test_invalid_status_is_discarded_and_reported_with_the_reason(
    world: World, fields: dict[str, object], why: str
) -> None:
    status = build_extended_status("1", "2", [])
    for name, value in fields.items():
        if name == "members":
            status.members.extend(value)
        else:
            setattr(status, name, value)
    world.serve(1, ScriptedNode(status))
    view = world.raft().observe([world.at(1)])
    assert (view.members, view.membership, view.reports) == ((), MemberListSource.UNKNOWN, {})
    assert f"{world.at(1)} returned an invalid status" in view.unknown[0]
    assert why in view.unknown[0]


def test_slow_and_unreachable_nodes_are_queried_in_parallel(
    world: World, answering: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    status, together = relay.fetch_status, threading.Barrier(5, timeout=TIMEOUT)

    def when_all_are_called(*call: Any) -> Any:
        together.wait()
        return status(*call)

    monkeypatch.setattr(relay, "fetch_status", when_all_are_called)
    answering(world.at(1))
    world.serve(1, ScriptedNode(build_extended_status("1", "1", world.members(1, 2, 3, 4, 5))))
    for number in (2, 3):
        world.serve(number, ScriptedNode(build_extended_status(str(number), "1", []), seconds=30))
    with blackhole(world.at(4), world.nodes.port), blackhole(world.at(5), world.nodes.port):
        view = world.raft(timeout=SHORT_TIMEOUT).observe([world.at(n) for n in range(1, 6)])
    assert view.membership is MemberListSource.CONFIRMED
    assert set(view.reports) == {world.at(1)}


def test_hostname_is_rejected_instead_of_being_resolved(world: World) -> None:
    view = world.raft().observe(["game.example"])
    assert "'game.example' is not an IP address" in view.unknown[0]
