"""Gives the members of a simulated cluster copies of the data, which can be damaged."""

from dataclasses import replace

from quorumshift.domain.cluster.replica_consistency import (
    Reading,
    build_unknown_comparison,
    compare_readings,
)

WHOLE, DAMAGED = "all keys", "some keys"


class WithCopies:
    """Mix it into a world. A new member copies the leader, or is damaged if ``spoils`` holds.

    ``held``: address → its copy, if that is not whole. ``alarm``: the address that the server's
    alarm names. ``full``: whether new members have no room. ``blind``: no comparison succeeds.
    ``given_up``: the first members that were removed or released, in order.
    """

    spoils = full = blind = False
    alarm = ""

    def __init__(self, *given, **more):
        super().__init__(*given, **more)
        self.held, self.given_up, self.compared = {}, [], 0
        self.homes = {one.raft_id: one.address for one in self.cluster.voters()}
        self.old = list(self.homes.values())

    @property
    def leader(self):
        return self.cluster.nodes[self.cluster.leader].address

    @property
    def follower(self):
        """The one that would go last."""
        return max(at for at in self.old if at != self.leader)

    @property
    def told(self):
        return " ".join(" ".join(text for _, _, text in self.aws.messages).split())

    def copies(self):
        """Those of the voters."""
        return sorted(self.copy_at(one.address) for one in self.cluster.voters())

    def copy_at(self, address):
        """A static member keeps its copy at a new address."""
        if self.spoils and self.is_new(address):
            return DAMAGED
        return self.held.get(self.homes.get(self.cluster.at(address).raft_id, address), WHOLE)

    def is_new(self, address):
        return address not in self.old

    def _wrapped(self, raft):
        return super()._wrapped(_Comparing(raft, self))

    def _step(self, operation, whom, do, sent=0):
        at = {task.arn: task.address for task in self.service.tasks}
        at |= {one.raft_id: one.address for one in self.cluster.nodes.values()}
        done = super()._step(operation, whom, do, sent)
        if operation == "admit":
            self.held[whom] = self.copy_at(self.leader)
        if operation in self.giving_up:
            gone = (at.get(one) for one in whom.split(", "))
            self.given_up += [one for one in gone if one in self.old and one not in self.given_up]
        return done

    giving_up = ("remove",)


class _Comparing:
    def __init__(self, raft, world):
        self._raft, self._world = raft, world

    def __getattr__(self, name):
        return getattr(self._raft, name)

    def observe(self, addresses):
        view, world = self._raft.observe(addresses), self._world
        named = tuple(one for one, at in world.homes.items() if at == world.alarm)
        reports = {
            at: replace(
                one,
                damaged=named,
                no_space_reason="has a full disk" if world.full and world.is_new(at) else "",
            )
            for at, one in view.reports.items()
        }
        return replace(view, reports=reports)

    def compare(self, addresses):
        self._world.compared += 1
        if self._world.blind:
            return build_unknown_comparison("A member is busy")
        values = {at: self._world.copy_at(at) for at in addresses}
        return compare_readings("their keys", [Reading("the keys", values)])
