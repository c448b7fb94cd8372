"""The shared files through which ``peer_cuts.py`` controls the relays in ``peer_relay.py``.

Each node's relay forwards its Raft traffic, and simulates network faults. A *cut* isolates a node.

- ``cuts.json`` lists the isolated nodes, with a revision that each change increments.
- ``<address>.json`` is a relay's status: the revision that it applied, and whether it's throttled.
- ``<address>.etcd`` holds the process ID of the node's etcd.
"""

import json
import os
from dataclasses import dataclass
from pathlib import Path

FOLDER = "peers"
"""The shared folder's name, inside the rehearsal's folder."""
_CUTS = "cuts.json"


@dataclass(frozen=True, slots=True)
class Cuts:
    """The addresses of the nodes that are isolated from all peers, in both directions."""

    revision: int = 0
    addresses: frozenset[str] = frozenset()


class PeerFiles:
    """Reads and writes the shared files. Creates the folder if necessary."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._folder.mkdir(parents=True, exist_ok=True)

    def cuts(self) -> Cuts:
        """Read the current cuts. Before the first write, there are none and the revision is 0."""
        try:
            document = json.loads((self._folder / _CUTS).read_bytes())
        except FileNotFoundError:
            return Cuts()
        return Cuts(document["revision"], frozenset(document["cut"]))

    def write_cuts(self, cuts: Cuts) -> None:
        """Replace the current cuts atomically."""
        self._write_atomically(_CUTS, {"revision": cuts.revision, "cut": sorted(cuts.addresses)})

    def write_relay_status(self, address: str, revision: int, *, slow: bool) -> None:
        """Record that the relay at ``address`` has applied this revision of the cuts."""
        self._write_atomically(f"{address}.json", {"revision": revision, "slow": slow})

    def revision_of(self, address: str) -> int | None:
        """Return the revision that this node's relay has applied, or ``None`` if none reported."""
        status = self._read_relay_status(address)
        return None if status is None else int(status["revision"])

    def is_slow(self, address: str) -> bool:
        """Whether traffic to the node at ``address`` should be throttled."""
        status = self._read_relay_status(address)
        return status is not None and bool(status["slow"])

    def etcd_file(self, address: str) -> Path:
        """Return the path of the node's PID file, which is written just before etcd starts."""
        return self._folder / f"{address}.etcd"

    def etcds(self) -> dict[str, int]:
        """Return the process ID of each etcd behind a relay, by address, even if it has exited."""
        return {
            path.stem: int(text)
            for path in self._folder.glob("*.etcd")
            if (text := path.read_text())
        }

    def _read_relay_status(self, address: str) -> dict[str, int | bool] | None:
        try:
            status: dict[str, int | bool] = json.loads(
                (self._folder / f"{address}.json").read_bytes()
            )
        except FileNotFoundError:
            return None
        return status

    def _write_atomically(self, name: str, document: object) -> None:
        draft = self._folder / f"{name}.draft"
        draft.write_text(json.dumps(document))
        os.replace(draft, self._folder / name)
