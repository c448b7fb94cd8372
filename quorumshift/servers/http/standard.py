"""Adds the calls that compare and replace the data to the membership client. A ``[raft.http]``
mapping has neither."""

import time
from collections.abc import Sequence
from dataclasses import replace
from http import HTTPStatus

from quorumshift.adapters.connection import CallFailed, Deadline
from quorumshift.domain.cluster.replica_consistency import (
    Comparison,
    build_unknown_comparison,
    build_unsupported_comparison,
)
from quorumshift.domain.cluster.unfinished_restore import Fence
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.text import and_list
from quorumshift.servers.changes import RETRY_ADVICE, explain_missing_leader
from quorumshift.servers.http import KIND
from quorumshift.servers.http.checksums import Checksum, compare_checksums
from quorumshift.servers.http.control import HttpRaft, HttpStatus
from quorumshift.servers.http.hold import HOLD, Note, build_hold
from quorumshift.servers.statuses import UnreachableReason, leader_of, locate_member

CHECKSUM = "/raft/checksum"
_POLL_SECONDS = 0.05


class StandardRaft(HttpRaft):
    """Implements ``ports.raft.Comparing`` and ``ports.raft.Fencing``."""

    abilities = KIND.abilities
    comparison_seconds = 20.0
    """How long the nodes may take to compute their checksums."""

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """Have the nodes compute a checksum at the same index, and compare the results."""
        deadline = Deadline(self.comparison_seconds)
        statuses, unread = self._read_statuses(addresses)
        # Such a node's release may not know what to do with the log entry.
        if lacking := [status.address for status in statuses if status.checksum is None]:
            result = build_unsupported_comparison(f"{CHECKSUM} is missing on {and_list(lacking)}")
            return replace(result, lacking=tuple(lacking))
        if unread:
            return compare_checksums({}, unread)
        # A halted node computes no checksum, and waiting for one would block the fix's deployment.
        halted = {one.address: one.server.halted_at for one in statuses if one.server.halted_at}
        running = [address for address in addresses if address not in halted]
        if halted and len(running) < 2:
            why = f"{and_list(list(halted))} halted before log entry {max(halted.values())}"
            return replace(build_unsupported_comparison(why), lacking=tuple(halted))
        if problem := self._request_checksums(statuses):
            return build_unknown_comparison(problem)
        # An earlier result would miss any damage since then.
        earlier = max(status.checksum.index for status in statuses if status.checksum)
        result = self._await_checksums(running, earlier, deadline)
        return replace(result, lacking=(*result.lacking, *halted))

    def _await_checksums(
        self, addresses: Sequence[str], earlier: int, deadline: Deadline
    ) -> Comparison:
        """Compare the checksums of an entry after the index ``earlier``."""
        while True:
            statuses, unread = self._read_statuses(addresses)
            checksums: dict[str, Checksum] = {}
            for status in statuses:
                checksum = status.checksum or Checksum()
                if checksum.index > earlier or (checksum.problem and not checksum.index):
                    checksums[status.address] = checksum
                else:
                    unread[status.address] = "has not reported a new checksum"
            result = compare_checksums(checksums, unread)
            awaited = {address for reading in result.readings for address in reading.unread}
            if awaited <= set(result.lacking) or deadline.remaining() <= _POLL_SECONDS:
                return result
            time.sleep(_POLL_SECONDS)

    def _read_statuses(self, addresses: Sequence[str]) -> tuple[list[HttpStatus], dict[str, str]]:
        """Return the statuses of the nodes that respond, and the others' problems by address."""
        answers = dict(zip(addresses, self._ask_all(addresses, self._timeout), strict=True))
        unread = {
            address: f"did not return its status ({answer.why})"
            for address, answer in answers.items()
            if isinstance(answer, UnreachableReason)
        }
        return [answer for answer in answers.values() if isinstance(answer, HttpStatus)], unread

    def _request_checksums(self, statuses: Sequence[HttpStatus]) -> str:
        """Have the leader append the entry, and return why it didn't, or an empty string."""
        leader = next(self._leaders(statuses, Deadline(self._timeout)), None)
        if leader is None:
            return "The cluster has no leader"
        try:
            response = self._call("POST", leader.address, CHECKSUM, {}, self._timeout)
        except CallFailed as error:
            return f"{leader.address} did not respond to POST {CHECKSUM}: {error}"
        # After a 503, the entry may still be on its way.
        if response.status in (HTTPStatus.NO_CONTENT, HTTPStatus.SERVICE_UNAVAILABLE):
            return ""
        return f"{leader.address} returned {response} for POST {CHECKSUM}"

    def why_cannot_fence(self, leader: str) -> str:
        """See ``ports.Fencing``."""
        status = self._fetch_status(leader)
        if isinstance(status, UnreachableReason):
            return f"The leader did not return its status ({status.why}). Try again."
        if status.can_hold:
            return ""
        return (
            f"Replacing a working cluster's data requires PUT {HOLD}, which {leader} doesn't "
            "implement (docs/raft-over-http.yaml). Deploy a version that does, and try again."
        )

    def mark_restore(self, snapshot: str, leader: str, at: int = 0) -> None:
        """See ``ports.Fencing``."""
        self._hold(leader, Note(snapshot, at, self._require_status(leader).report.term))

    def fence(self, snapshot: str, fence: Fence, leader: str) -> None:
        """See ``ports.Fencing``."""
        term = self._require_status(leader).report.term
        self._hold(leader, Note(snapshot, fence.at, term, fence))

    def unmark_restore(self, via: Sequence[str]) -> None:
        """See ``ports.Fencing``."""
        view = self.observe(via)
        _, leader = locate_member(leader_of(view), view)
        if not leader:
            raise Transient(f"{explain_missing_leader(view)} {RETRY_ADVICE}")
        self._hold(leader, None)

    def _require_status(self, address: str) -> HttpStatus:
        status = self._fetch_status(address)
        if isinstance(status, UnreachableReason):
            raise Transient(f"{status.why}. {RETRY_ADVICE}")
        return status

    def _hold(self, address: str, note: Note | None) -> None:
        try:
            response = self._call("PUT", address, HOLD, build_hold(note), self._timeout)
        except CallFailed as error:
            raise Transient(f"{address} did not respond to PUT {HOLD}: {error}") from None
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            raise ChangeRefused(f"{address} returned {response} for PUT {HOLD}")
