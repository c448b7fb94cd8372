"""Compares the checksums that the nodes computed when they applied the same log entry.

The nodes never stand at the same index under steady writes, so the leader appends an entry
(``POST /raft/checksum``), and each node reports what its state was there.
"""

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from quorumshift.domain.cluster.replica_consistency import (
    Agreement,
    Comparison,
    Reading,
    build_unsupported_comparison,
    compare_readings,
)
from quorumshift.domain.text import and_list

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
    previous: Mapping[str, str] = field(default_factory=dict)
    """The same state's values in earlier formats, by format."""
    problem: str = ""
    """Why the checksum is invalid, in which case it has no value."""

    @property
    def values(self) -> Mapping[str, str]:
        """The value in each format."""
        return {**self.previous, self.format: self.value}


def compare_checksums(checksums: Mapping[str, Checksum], unread: Mapping[str, str]) -> Comparison:
    """Compare the nodes' checksums of the latest entry. ``unread`` says why each other node has
    none. Both are keyed by address.

    An invalid checksum counts as unread. No retry would help, so such a node may be replaced if the
    others agree, which lets the team deploy a fix.
    """
    invalid = {
        address: f"reported an invalid checksum ({checksum.problem})"
        for address, checksum in sorted(checksums.items())
        if checksum.problem
    }
    valid = {address: one for address, one in checksums.items() if address not in invalid}
    result = _compare_valid(valid, {**unread, **invalid})
    if invalid and not (valid or unread):
        result = build_unsupported_comparison(" ".join(next(iter(invalid.items()))))
    elif invalid and _compare_valid(valid, unread).allows_any_removal:
        result = replace(result, spare=tuple(invalid))
    return replace(result, lacking=tuple(invalid))


def _compare_valid(checksums: Mapping[str, Checksum], unread: Mapping[str, str]) -> Comparison:
    index = max((checksum.index for checksum in checksums.values()), default=0)
    behind = {
        address: f"has not reported a checksum for index {index}"
        for address, checksum in checksums.items()
        if checksum.index != index
    }
    current = {address: one for address, one in checksums.items() if address not in behind}
    values: dict[str, dict[str, str]] = {}
    for address, checksum in current.items():
        for name, value in checksum.values.items():
            values.setdefault(name, {})[address] = f"checksum {_conceal(value)}"
    subject = f"the state at index {index}"
    readings = [Reading(subject, group, {**unread, **behind}) for group in values.values() or [{}]]
    shared = [reading for reading in readings if len(reading.values) == len(current)]
    # A format that every node has shows best who is odd. The others may cover more data.
    readings = [reading for reading in shared if reading.differs][:1] or readings
    result = compare_readings(f"the checksum of {subject}", readings, _REMEDY)
    if result.agreement is Agreement.AGREE and not shared:
        formats = and_list(sorted(f'"{name}"' for name in values))
        return build_unsupported_comparison(f"the versions share no checksum format ({formats})")
    result = replace(result, since={address: one.since for address, one in current.items()})
    if result.majority and not all(_has_oldest_copy(reading, checksums) for reading in readings):
        return replace(result, majority=False, odd=result.members, spare=())
    return result


def _conceal(value: str) -> str:
    """Hash a value that doesn't look like a hash, because it may quote data and reaches emails."""
    is_hash = re.fullmatch("[0-9a-f]+", value)
    return value if is_hash else hashlib.sha256(ascii(value).encode()).hexdigest()[:32]


def _has_oldest_copy(reading: Reading, checksums: Mapping[str, Checksum]) -> bool:
    """Whether the majority has a copy that is older than any that differs from it. If not, they may
    all have been made by the same faulty code, and the odd one may be the last good one. A tie
    proves nothing, because a node that joined from the log alone reports no ``since`` either."""
    oldest = min(checksums[address].since for address in reading.values)
    return all(checksums[address].since > oldest for address in reading.odd)
