"""Tests the replica comparison with fake responses that a real etcd rarely returns."""

import pytest

from quorumshift.adapters.http import JsonResponse
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift.servers.etcd.copies import EtcdCopies


class FakeEtcdClient:
    """Takes each member as ``address=(revision, hash, compacted revision)``. Every member has
    applied the whole log."""

    speaks_grpc = True

    def __init__(self, **members):
        self.members = members

    def post(self, address, path, body, seconds):
        revision, hashed, compacted = self.members[address]
        answer = {"header": {"revision": revision}, "raftIndex": 9, "raftAppliedIndex": 9}
        answer |= {"count": 3, "hash": hashed, "compact_revision": compacted}
        return JsonResponse(200, answer)


@pytest.mark.parametrize(
    ("third", "agreement", "spare"),
    [
        ((8, 1, 2), Agreement.AGREE, ()),
        ((8, 7, 2), Agreement.DIFFER, ("c",)),
        ((5, 7, 2), Agreement.DIFFER, ("c",)),
        pytest.param((9, 7, 2), Agreement.DIFFER, (), id="only the odd one has the last write"),
        pytest.param((8, 7, 4), Agreement.UNKNOWN, (), id="it has compacted already"),
        pytest.param((8, "?", 2), Agreement.UNKNOWN, (), id="no number"),
        pytest.param((0, 1, 2), Agreement.UNKNOWN, (), id="no revision"),
    ],
)
def test_differing_member_is_outvoted_unless_it_is_ahead_or_not_comparable(third, agreement, spare):
    """Members a and b agree, and ``third`` is c. ``spare`` lists the members that can be replaced
    without losing data."""
    found = EtcdCopies(FakeEtcdClient(a=(8, 1, 2), b=(8, 1, 2), c=third)).compare("abc")
    assert (found.agreement, found.spare, found.outvotes("c")) == (agreement, spare, bool(spare))
