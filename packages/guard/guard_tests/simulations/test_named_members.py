"""Tests static members that the server lists by DNS name."""

from types import SimpleNamespace

from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
)
from quorumshift.servers.statuses import index_reports_by_address, resolve_member_addresses
from quorumshift_guard.aws.fleet import NamedMembers


def test_unresolved_name_of_a_stopped_member_does_not_make_the_member_list_uncertain():
    """Otherwise its task would never be released, and no deployment could repair it."""
    listed = [RaftMember(number, f"etcd-{number}.internal", RaftRole.VOTER) for number in "123"]
    # Members 1 and 2 respond: term 2, leader 1, and nine log entries, all applied.
    up = [
        SimpleNamespace(address=f"10.0.0.{number}", report=MemberStatus(number, 2, "1", 9, 9))
        for number in "12"
    ]
    members, warnings = resolve_member_addresses(listed, up)
    raw_view = RaftView(
        members,
        MemberListSource.CONFIRMED,
        index_reports_by_address(up),
        (*warnings, "Another doubt."),
    )
    view = NamedMembers(SimpleNamespace(observe=lambda _: raw_view)).observe([])
    assert [member.address for member in view.members] == [
        "10.0.0.1",
        "10.0.0.2",
        "etcd-3.internal",
    ]
    # The warning about etcd-3 is dropped from `unknown`, and the unrelated one stays.
    assert (len(warnings), view.unknown) == (1, ("Another doubt.",))
