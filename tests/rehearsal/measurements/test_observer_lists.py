"""Tests which node's member list the rehearsal's observer trusts.

``watch._take_sample(30)`` polls the nodes once, with a 30-second timeout. Resetting
``watch._listed_at`` makes the next poll read the member list again.
"""

import asyncio

import pytest

from quorumshift_rehearsal.observer.stock import StockGateway
from quorumshift_rehearsal.observer.watch import Watch
from quorumshift_rehearsal.stock.base import ListedMember, NodeView, StockServer


class ScriptedServer(StockServer):
    def serve(self, leader, *numbers):
        """Make the nodes ``numbers`` the only ones that respond. Without a ``leader``, they list no
        members."""
        members = [ListedMember(str(number), f"10.0.0.{number}") for number in numbers]
        self.views = {
            member.address: NodeView(member.raft_id, 0, leader, members if leader else ())
            for member in members
        }

    def look(self, folder, address, seconds):
        if address not in self.views:
            raise ConnectionRefusedError
        return self.views[address]


def test_stale_member_list_of_a_removed_node_is_ignored_during_an_election(tmp_path):
    listed = '{"instances": [{"address": "10.0.0.1"}]}'
    (tmp_path / "instances.json").write_text(listed)
    server = ScriptedServer()

    async def watched():
        watch = Watch(StockGateway(server, tmp_path), tmp_path)
        server.serve("1", 1, 2, 3)
        await watch._take_sample(30)
        await watch._take_sample(30)
        gone = server.views["10.0.0.3"]
        server.serve("1", 1, 2, 4)
        server.views["10.0.0.3"] = gone
        watch._listed_at = 0
        await watch._take_sample(30)
        await watch._take_sample(30)
        server.serve(None, 1, 2, 4)
        await watch._take_sample(30)
        return [member.raft_id for member in watch.members]

    assert asyncio.run(watched()) == ["1", "2", "4"]


@pytest.mark.parametrize("answer", [True, False])
def test_voters_that_join_together_are_polled_before_they_count_as_down(answer, tmp_path):
    (tmp_path / "instances.json").write_text('{"instances": [{"address": "10.0.0.1"}]}')
    server = ScriptedServer()

    async def watched():
        watch = Watch(StockGateway(server, tmp_path), tmp_path)
        server.serve("1", 1, 2)
        await watch._take_sample(30)
        await watch._take_sample(30)
        server.serve("1", 1, 2, 3, 4)
        if not answer:
            del server.views["10.0.0.3"], server.views["10.0.0.4"]
        watch._listed_at = 0
        await watch._take_sample(30)
        return len(watch.members), watch.snapshot().has_quorum

    assert asyncio.run(watched()) == (4, answer)
