"""Static members that are listed by DNS name, as a server kind reports them."""

from types import SimpleNamespace

from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
)
from quorumshift.guard.aws.fleet import NamedMembers
from quorumshift.servers.statuses import index_reports_by_address, resolve_member_addresses


def test_a_named_member_that_is_down_leaves_the_member_list_trusted():
    """Otherwise its task would never be released, and no deployment could repair it."""
    listed = [RaftMember(one, f"etcd-{one}.internal", RaftRole.VOTER) for one in "123"]
    up = [
        SimpleNamespace(address=f"10.0.0.{one}", report=MemberStatus(one, 2, "1", 9, 9))
        for one in "12"
    ]
    members, warnings = resolve_member_addresses(listed, up)
    told = RaftView(
        members,
        MemberListSource.CONFIRMED,
        index_reports_by_address(up),
        (*warnings, "Another doubt."),
    )
    view = NamedMembers(SimpleNamespace(observe=lambda _: told)).observe([])
    assert [one.address for one in view.members] == ["10.0.0.1", "10.0.0.2", "etcd-3.internal"]
    assert (len(warnings), view.unknown) == (1, ("Another doubt.",))
