"""Replaces a cluster's tasks with the Lambda functions' real adapter, without a simulated AWS."""

import contextlib

from quorumshift.domain.errors import Transient
from tests.launcher.secure import Application
from tests.rehearsal.fleet import PEERS, until


class Deployer:
    """New tasks get ``bench.variables`` and ``bench.fleet.launcher``. ``addresses`` is what Cloud
    Map lists, and ``hosts`` is the same as a file."""

    def __init__(self, bench, folder):
        self.bench, self.hosts = bench, folder / "client-hosts"
        for address in bench.list_running():
            until(lambda address=address: Application.of(bench.variables).can_write(address))
        self._publish(bench.list_running())

    def replace(self, old_tasks):
        """Replace these tasks one at a time, and return the new ones. Each of them gets to lead, so
        that the other tasks forward their clients to it."""
        return [self._replace(old) for old in list(old_tasks)]

    def _replace(self, old):
        bench = self.bench
        new = bench.fleet.listening(**bench.variables)
        until(lambda: Application.of(bench.variables).can_write(new))
        self._publish([*self.addresses, new])
        bench.size += 1
        bench.regrow()
        raft_ids = {node.address: node.raft_id for node in bench.observe().nodes}

        def hand_over():
            with contextlib.suppress(Transient):  # the state machines retry these too
                bench.connect().transfer(raft_ids[new], [bench.find_leader()])
                bench.connect().remove(raft_ids[old], [new])
                return True

        until(hand_over)
        bench.size -= 1
        self._publish([address for address in self.addresses if address != old])
        bench.fleet.terminate(old)
        return new

    def _publish(self, addresses):
        self.addresses = addresses
        draft = self.hosts.with_suffix(".draft")
        draft.write_text("".join(f"{address} {PEERS}\n" for address in addresses))
        draft.replace(self.hosts)
