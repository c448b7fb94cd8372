"""Tests the sample service's HTTP membership API against real etcd."""

import asyncio
import contextlib
from pathlib import Path

import pytest

from quorumshift.adapters.http import post
from quorumshift.servers.etcd.launcher.client import Gateway
from quorumshift_rehearsal.service.members_api import MembersApi
from tests.servers.bench import find_agreed_leader, get_ids_by_address, retry_while_transient
from tests.servers.etcd.cluster import EtcdBench
from tests.servers.http.cluster import PORT

pytestmark = pytest.mark.slow


async def request_member_removal(address: str, raft_id: str) -> int:
    """Ask the node at ``address`` to remove a member, and return the HTTP status."""
    async with contextlib.AsyncExitStack() as stack:
        gateway = Gateway(2379)
        stack.callback(gateway.close)
        api = MembersApi(address, PORT, gateway)
        stack.push_async_callback(api.close)
        await api.start()
        path = f"/raft/members/{raft_id}"
        response = await asyncio.to_thread(
            post, address, PORT, path, {}, 30, method="DELETE", strict=False
        )
        return response.status


def test_request_to_remove_the_leader_is_rejected_by_follower_and_leader(tmp_path: Path) -> None:
    """Admitting a spare node first shows that etcd itself is ready to accept membership changes."""
    with contextlib.closing(EtcdBench(tmp_path)) as etcd:
        etcd.wait_ready()
        retry_while_transient(etcd, lambda: etcd.control.admit(etcd.spare(0), etcd.voters))
        view = etcd.control.observe(etcd.voters)
        follower, _, leads = sorted(etcd.voters, key=lambda one: one == find_agreed_leader(view))
        # 421 sends the caller to the leader, and 409 rejects the change.
        assert asyncio.run(request_member_removal(follower, get_ids_by_address(view)[leads])) == 421
        assert asyncio.run(request_member_removal(leads, get_ids_by_address(view)[leads])) == 409
        assert get_ids_by_address(etcd.control.observe(etcd.voters)) == get_ids_by_address(view)
