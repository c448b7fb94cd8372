"""Compares the checksums that the nodes computed when they applied the same log entry.

The nodes never stand at the same index under steady writes, so the leader appends an entry
(``POST /raft/checksum``), and each node reports what its state was there.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.replica_consistency import (
    Agreement,
    Comparison,
    Reading,
    build_unsupported_comparison,
    compare_readings,
)

_REMEDY = (
    "A snapshot that leaves out data causes this, and so does an entry whose effect depends on the "
    "node. Once you know the cause, replace that node with `quorumshift replace`."
)


@dataclass(frozen=True, slots=True)
class Checksum:
    """The ``checksum`` in a node's status (``docs/raft-over-http.yaml``). A node that hasn't
    computed one yet has the index 0."""

    index: int = 0
    value: str = ""
    format: str = ""
    since: int = 0


def compare_checksums(checksums: Mapping[str, Checksum], unread: Mapping[str, str]) -> Comparison:
    """Compare the nodes' checksums of the latest entry. ``unread`` says why each other node has
    none. Both are keyed by address."""
    index = max((checksum.index for checksum in checksums.values()), default=0)
    behind = {
        address: f"has not reported a checksum for index {index}"
        for address, checksum in checksums.items()
        if checksum.index != index
    }
    values: dict[str, dict[str, str]] = {}
    for address, checksum in checksums.items():
        if address not in behind:
            values.setdefault(checksum.format, {})[address] = f"checksum {checksum.value}"
    subject = f"the state at index {index}"
    readings = [Reading(subject, group, {**unread, **behind}) for group in values.values() or [{}]]
    result = compare_readings(f"the checksum of {subject}", readings, _REMEDY)
    if result.agreement is Agreement.AGREE and len(values) > 1:
        return build_unsupported_comparison("the two versions use different checksum formats")
    if result.majority and not all(_has_oldest_copy(reading, checksums) for reading in readings):
        return replace(result, majority=False, odd=result.members, spare=())
    return result


def _has_oldest_copy(reading: Reading, checksums: Mapping[str, Checksum]) -> bool:
    """Whether the majority has a copy that is as old as any that differs from it. If not, they may
    all have been made by the same faulty snapshot code, and the odd one may be the last good
    one."""
    ages = {address: checksums[address].since for address in reading.values}
    oldest = min(ages.values())
    return any(since == oldest and address not in reading.odd for address, since in ages.items())
