"""Gives the members of a simulated cluster copies of the data, which can be damaged."""

from dataclasses import replace

from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.replica_consistency import (
    Reading,
    build_unknown_comparison,
    compare_readings,
)

WHOLE, DAMAGED = "all keys", "some keys"


class WithCopies:
    """A mixin for ``World`` in which each new member copies the leader's data.

    ``held``: each address's copy, which is ``WHOLE`` unless it's set here.
    ``spoils``: whether every new member's copy is damaged.
    ``alarm``: the address that the server's own alarm reports as damaged.
    ``full``: whether new members have a full disk.
    ``blind``: whether every comparison is inconclusive.
    ``compared``: the number of comparisons so far.
    ``old``, ``homes``: the original members' addresses, as a list and by Raft ID.
    ``given_up``: the original members that were removed or released, in order.
    """

    spoils = full = blind = False
    alarm = ""

    def __init__(self, *args, **options):
        super().__init__(*args, **options)
        self.held, self.given_up, self.compared = {}, [], 0
        self.homes = {node.raft_id: node.address for node in self.cluster.voters()}
        self.old = list(self.homes.values())

    @property
    def leader(self):
        return self.cluster.nodes[self.cluster.leader].address

    @property
    def follower(self):
        """The address of the follower that would be replaced last."""
        return max(address for address in self.old if address != self.leader)

    @property
    def told(self):
        """The text of all notifications, on one line."""
        return " ".join(" ".join(text for _, _, text in self.aws.messages).split())

    def copies(self):
        """Return the voters' copies, sorted."""
        return sorted(self.copy_at(node.address) for node in self.cluster.voters())

    def copy_at(self, address):
        """Return a member's copy. A static member keeps its copy when its address changes."""
        if self.spoils and self.is_new(address):
            return DAMAGED
        return self.held.get(self.homes.get(self.cluster.at(address).raft_id, address), WHOLE)

    def is_new(self, address):
        return address not in self.old

    def _wrapped(self, raft):
        return super()._wrapped(_ComparingRaft(raft, self))

    def _step(self, operation, whom, do, sent=0):
        addresses = {task.arn: task.address for task in self.service.tasks}
        addresses |= {node.raft_id: node.address for node in self.cluster.nodes.values()}
        result = super()._step(operation, whom, do, sent)
        if operation == "admit":
            self.held[whom] = self.copy_at(self.leader)
        if operation in self.giving_up:
            gone = (addresses.get(target) for target in whom.split(", "))
            self.given_up += [
                address for address in gone if address in self.old and address not in self.given_up
            ]
        return result

    giving_up = ("remove",)


class _ComparingRaft:
    """Wraps a Raft adapter, so that it reports the damage that ``WithCopies`` describes."""

    abilities = frozenset({Ability.COMPARE})

    def __init__(self, raft, world):
        self._raft, self._world = raft, world

    def __getattr__(self, name):
        return getattr(self._raft, name)

    def observe(self, addresses):
        view, world = self._raft.observe(addresses), self._world
        damaged_ids = tuple(
            raft_id for raft_id, address in world.homes.items() if address == world.alarm
        )
        reports = {
            address: replace(
                report,
                damaged=damaged_ids,
                no_space_reason="has a full disk" if world.full and world.is_new(address) else "",
            )
            for address, report in view.reports.items()
        }
        return replace(view, reports=reports)

    def compare(self, addresses):
        self._world.compared += 1
        if self._world.blind:
            return build_unknown_comparison("A member is busy")
        values = {address: self._world.copy_at(address) for address in addresses}
        return compare_readings("their keys", [Reading("the keys", values)])
