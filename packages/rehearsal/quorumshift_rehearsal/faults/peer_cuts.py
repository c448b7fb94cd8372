"""Simulates a network partition between a node of the sample service and its peers.

Peer traffic passes through a relay in each task. The partitioned addresses (the *cuts*) are written
to a file with a revision number, and each relay reports the revision that it has applied.
"""

import threading

from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.world import World
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.service.peer_files import FOLDER, Cuts, PeerFiles

_DEADLINE_SECONDS = 10.0
_POLL_SECONDS = 0.005


class CannotCut(Exception):
    """A partition couldn't be created or healed. The message has the node and the reason."""


class PeerCuts:
    """Creates and heals partitions. Every node's image must have the ``relayed`` or
    ``slow-learner`` behaviour, because other images have no relay."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._instances = world.directory / "instances.json"
        self._files = PeerFiles(world.directory / FOLDER)
        self._lock = threading.Lock()

    def cut(self, address: str) -> None:
        """Block peer traffic to and from the node at ``address``. Its client ports stay reachable.

        Returns once every running relay has confirmed that it's blocking the traffic, or raises
        :class:`CannotCut`. The node may already be partitioned.
        """
        with self._lock:
            if self._files.revision_of(address) is None:
                raise CannotCut(
                    f"can't partition {address}, which has no relay; use an image with the "
                    "'relayed' behaviour"
                )
            self._apply_cuts(self._files.cuts().addresses | {address})

    def mend(self, address: str) -> None:
        """Heal the node's partition, if any, and wait for the relays. Raises :class:`CannotCut`."""
        with self._lock:
            self._apply_cuts(self._files.cuts().addresses - {address})

    def _apply_cuts(self, addresses: frozenset[str]) -> None:
        """Publish the partitioned addresses, and wait until every relay has applied them."""
        revision = self._files.cuts().revision + 1
        self._files.write_cuts(Cuts(revision, addresses))
        timeout = LoadAwareTimeout(_DEADLINE_SECONDS)
        while lagging := self._list_lagging_relays(revision):
            if timeout.is_over():
                raise CannotCut(
                    f"the relay on {', '.join(lagging)} did not respond within "
                    f"{_DEADLINE_SECONDS:.0f} s; check that its image has the 'relayed' behaviour"
                )
            self._world.stopping.wait(_POLL_SECONDS)

    def _list_lagging_relays(self, revision: int) -> list[str]:
        """Return the addresses of running tasks whose relay hasn't applied ``revision``.

        This includes a task that's still starting, whose etcd waits for the relay.
        """
        return [
            address
            for address in read_instances(self._instances)
            if (self._files.revision_of(address) or 0) < revision
        ]
