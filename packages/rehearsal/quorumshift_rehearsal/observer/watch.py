"""The observer's main loop: polls every member ten times a second, and reports to the parent
process.

``record.py`` defines when a voter is up, down or slow, and computes the outages.
"""

import asyncio
import re
import time
from dataclasses import replace
from pathlib import Path

from awsstage.cloudmap.hosts import HOSTS_FILE as HOSTS
from awsstage.cloudmap.hosts import read_hosts
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.servers.etcd.launcher.client import Gateway, Member, NoAnswer, Silent, Status
from quorumshift_rehearsal.credentials import Credentials
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.observer.record import (
    GONE_SECONDS,
    SILENT_SECONDS,
    LeaderAt,
    LeaderView,
    ObservedMember,
    ObserverResult,
    ObserverSnapshot,
    Sample,
    SampleTotals,
    VotersAt,
)
from quorumshift_rehearsal.observer.stock import StockGateway
from quorumshift_rehearsal.reporting import open_standard_input, write_report
from quorumshift_rehearsal.stock import stock_server
from quorumshift_rehearsal.syncobj.client import ContractGateway

INTERVAL_SECONDS = 0.1
LEADERLESS_INTERVAL_SECONDS = 0.02
"""The shorter poll interval while there's no leader, which measures the gap more precisely."""
_MEMBER_LIST_INTERVAL_SECONDS = 0.25
_REPORT_INTERVAL_SECONDS = 0.5
_STALL_CHECK_SECONDS = 0.05
_MIN_STALL_SECONDS = 0.25
_IP = re.compile(r"[\d.]+")


def run(
    instances: Path, port: int, credentials: Credentials, *, etcd: bool, stock: str = ""
) -> int:
    """Choose the client for the server type, and observe the cluster until the parent asks to
    finish. Return the exit code."""
    if stock:
        server = stock_server(stock)
        folder = instances if instances.is_dir() else instances.parent
        return asyncio.run(
            _observe_until_finished(instances, StockGateway(server, folder), server.asks_every)
        )
    gateway: Gateway = ContractGateway(port)
    if etcd:
        gateway = Gateway(port, credentials.build_root_tls(), token_key=credentials.token_key)
    return asyncio.run(_observe_until_finished(instances, gateway))


async def _observe_until_finished(
    instances: Path, gateway: Gateway, interval: float | None = None
) -> int:
    """Observe until standard input has a line or closes. Report the result if the line is
    ``finish``."""
    commands = await open_standard_input()
    watch = Watch(gateway, instances)
    next_command = asyncio.create_task(commands.readline())
    loops = [
        asyncio.create_task(watch.measure_stalls()),
        asyncio.create_task(watch.follow(interval)),
    ]
    ended, _ = await asyncio.wait([next_command, *loops], return_when=asyncio.FIRST_COMPLETED)
    for task in ended:
        task.result()  # raises the exception of a loop that crashed
    for task in loops:
        task.cancel()
    if next_command.result().strip() == b"finish":
        write_report(result=watch.result())
    await watch.close()
    gateway.close()
    return 0


class MemberPoller:
    """Polls one address for its member's status. A request can stay in flight across several
    samples.

    ``heard_at``: the time of the last response.
    ``up``: whether the last request succeeded.
    ``listens``: like ``up``, except that a timeout leaves it unchanged.
    """

    def __init__(self, gateway: Gateway, address: str, now: float) -> None:
        self.status: Status | None = None
        self.heard_at = now
        self.up = False
        self.listens = False
        self._gateway = gateway
        self._address = address
        self._request: asyncio.Task[None] | None = None

    def ask(self) -> asyncio.Task[None]:
        """Return the status request that is in flight, or start a new one."""
        if self._request is None or self._request.done():
            self._request = asyncio.create_task(self._fetch_status())
        return self._request

    async def _fetch_status(self) -> None:
        try:
            self.status = await self._gateway.status(self._address, SILENT_SECONDS)
        except Silent:
            self.up = False
        except NoAnswer:
            self.up = self.listens = False
        else:
            self.up = self.listens = True
            self.heard_at = asyncio.get_running_loop().time()

    async def close(self) -> None:
        """Cancel the last request."""
        if self._request is not None:
            self._request.cancel()
            await asyncio.gather(self._request, return_exceptions=True)


class Watch:
    """Samples the cluster. ``members`` is the latest member list, from the leader if there is one,
    and otherwise from the most up-to-date node."""

    def __init__(self, gateway: Gateway, instances: Path) -> None:
        self.members: tuple[Member, ...] = ()
        self.record = SampleTotals()
        self._gateway = gateway
        self._instances = instances
        self._pollers: dict[str, MemberPoller] = {}
        self._clock = asyncio.get_running_loop().time
        self._began = self._clock()
        self._began_epoch = time.time()
        self._listed_at = 0.0
        self._stalled_seconds = 0.0
        self._voters: list[VotersAt] = []
        self._leaders: list[LeaderAt] = []
        self._reported: tuple[float, object] = (0.0, None)

    async def measure_stalls(self) -> None:
        """Add up the time in which this process got no CPU, by checking how late a short sleep
        ends."""
        while True:
            before = self._clock()
            await asyncio.sleep(_STALL_CHECK_SECONDS)
            late = self._clock() - before - _STALL_CHECK_SECONDS
            if late > _MIN_STALL_SECONDS:
                self._stalled_seconds += late

    async def follow(self, interval: float | None = None) -> None:
        """Sample and report until cancelled. ``interval`` overrides the poll interval for a server
        that is expensive to query."""
        self._report()
        while True:
            before = self._clock()
            pause = LEADERLESS_INTERVAL_SECONDS if self.record.troubled else INTERVAL_SECONDS
            pause = interval or pause
            await self._take_sample(pause)
            self._report()
            await asyncio.sleep(max(0.0, before + pause - self._clock()))

    async def close(self) -> None:
        """Cancel the requests that are in flight."""
        for poller in self._pollers.values():
            await poller.close()

    async def _take_sample(self, timeout: float) -> None:
        """Poll the nodes for up to ``timeout`` seconds, refresh the member list if needed, and
        record the sample."""
        old_addresses = {member.address for member in self.members}
        requests = [self._get_poller(address).ask() for address in self._addresses_to_poll()]
        if requests:
            await asyncio.wait(requests, timeout=timeout)
        if self._clock() - self._listed_at > _MEMBER_LIST_INTERVAL_SECONDS:
            await self._refresh_members()
        sample = self._build_sample()
        if sample.leader is None or sample.leader != self.record.leader:
            # The leader is missing or has changed, so the member list may be stale too.
            await self._refresh_members()
            sample = self._build_sample()
        joined = {member.address for member in self.members} - old_addresses
        if joined and not sample.has_quorum:  # the new members may just not have been polled yet
            await asyncio.wait([self._get_poller(address).ask() for address in joined])
            sample = self._build_sample()
        self._stalled_seconds = 0.0
        self.record.add(sample)
        self._record_changes()

    def _addresses_to_poll(self) -> set[str]:
        """Return the members' addresses. Other tasks normally have no server to query, so they're
        included only while there's no member list or no leader."""
        member_addresses = {member.address for member in self.members}
        if member_addresses and not self.record.troubled:
            return member_addresses
        return member_addresses | set(read_instances(self._instances))

    def _get_poller(self, address: str) -> MemberPoller:
        if address not in self._pollers:
            self._pollers[address] = MemberPoller(self._gateway, address, self._clock())
        return self._pollers[address]

    def _elapsed(self) -> float:
        return self._clock() - self._began

    async def _refresh_members(self) -> None:
        """Fetch the member list from the most up-to-date node. If that fails, keep the previous
        list."""
        self._listed_at = self._clock()
        address = self._find_most_current_node()
        if address is None:
            return
        try:
            reported_members = (await self._gateway.members(address, SILENT_SECONDS / 2)).members
        except NoAnswer:
            return
        members = tuple(
            replace(member, address=self._resolve_address(member)) for member in reported_members
        )
        # In a new cluster, a node that hasn't started yet has no address.
        if all(member.address for member in members):
            self.members = members

    def _resolve_address(self, member: Member) -> str:
        """Return a member's IP address, resolving a name through Cloud Map, or an empty string if
        it's unknown.

        The previous address is kept while the name still resolves to it, so that a twin doesn't
        take the member's place. It's also kept if the name no longer resolves.
        """
        if _IP.fullmatch(member.address):
            return member.address
        addresses = (
            read_hosts(self._instances / HOSTS, [member.address])
            if self._instances.is_dir()
            else []
        )
        previous = next((old.address for old in self.members if old.raft_id == member.raft_id), "")
        return previous if previous in addresses else next(iter(addresses), previous)

    def _find_most_current_node(self) -> str | None:
        """Return the address of a responding node, preferring a leader, then the highest term, then
        the highest applied index. Nodes that are no longer polled are ignored, because their status
        may be stale."""
        polled_addresses = self._addresses_to_poll()
        candidates = [
            ((status.leads, status.term, status.applied), address)
            for address, poller in self._pollers.items()
            if address in polled_addresses and poller.up and (status := poller.status) is not None
        ]
        if not candidates:
            return None
        _, best_address = max(candidates)
        return best_address

    def _build_sample(self) -> Sample:
        """Classify the voters by their latest responses. A voter that is down also counts as slow
        if it still listens and has responded within ``GONE_SECONDS``."""
        reports: dict[str, LeaderView] = {}
        down: dict[str, float] = {}
        slow: set[str] = set()
        for member in self.members:
            if member.learner:
                continue
            poller = self._get_poller(member.address)
            if poller.up and poller.status is not None and poller.status.raft_id == member.raft_id:
                reports[member.raft_id] = LeaderView(poller.status.leader, poller.status.term)
            else:
                down[member.raft_id] = poller.heard_at - self._began
                silent = not poller.up and self._clock() - poller.heard_at < GONE_SECONDS
                if poller.listens and silent:
                    slow.add(member.raft_id)
        return Sample(
            at=self._elapsed(),
            voters=frozenset(reports.keys() | down.keys()),
            standing=reports,
            down=down,
            blind=self._stalled_seconds,
            slow=frozenset(slow),
        )

    def _record_changes(self) -> None:
        """Append the voters and the leader to their histories, if they have changed."""
        at = round(self._elapsed(), 3)
        voters = tuple(sorted(member.address for member in self.members if not member.learner))
        if voters and (not self._voters or self._voters[-1].voters != voters):
            self._voters.append(VotersAt(at, voters))
        leader = self._leader_address()
        term = self._current_term()
        last = self._leaders[-1] if self._leaders else None
        if leader is not None and (last is None or (last.leader, last.term) != (leader, term)):
            self._leaders.append(LeaderAt(at, leader, term))

    def _leader_address(self) -> str | None:
        view = self.record.leader
        return next(
            (m.address for m in self.members if view is not None and m.raft_id == view.leader), None
        )

    def _current_term(self) -> int:
        """Return the leader's term, or without a leader, the highest term of any responding
        node."""
        if self.record.leader is not None:
            return self.record.leader.term
        return max(
            (
                poller.status.term
                for poller in self._pollers.values()
                if poller.up and poller.status
            ),
            default=0,
        )

    def _report(self) -> None:
        """Send a snapshot to the parent if the cluster has changed, or if half a second has
        passed."""
        snapshot = self.snapshot()
        state = (snapshot.members, snapshot.term, snapshot.leader, snapshot.has_quorum)
        reported_at, reported_state = self._reported
        if state != reported_state or snapshot.at - reported_at >= _REPORT_INTERVAL_SECONDS:
            self._reported = (snapshot.at, state)
            write_report(snapshot=snapshot)

    def snapshot(self) -> ObserverSnapshot:
        """Return the current state of every member and running task, with the totals so far."""
        leader = self._leader_address()
        members = {member.address: member for member in self.members}
        running = set(read_instances(self._instances))
        return ObserverSnapshot(
            at=round(self._elapsed(), 3),
            members=tuple(
                ObservedMember(
                    address=address,
                    standing=_get_role(members.get(address)),
                    is_leader=address == leader,
                    answering=address in members and self._get_poller(address).up,
                )
                for address in sorted(members.keys() | running, key=_ip_sort_key)
            ),
            term=self._current_term(),
            leader=leader,
            has_quorum=self._build_sample().has_quorum,
            quorum_lost_seconds=self.record.quorum_lost_seconds,
            leader_changes=self.record.leader_changes,
            longest_gap_seconds=self.record.longest_gap_seconds,
        )

    def result(self) -> ObserverResult:
        """Return the measurements for the whole run."""
        record = self.record
        return ObserverResult(
            began=self._began_epoch,
            seconds=round(self._elapsed(), 3),
            samples=record.samples,
            quorum_lost_seconds=record.quorum_lost_seconds,
            leader_changes=record.leader_changes,
            longest_gap_seconds=record.longest_gap_seconds,
            leaderless_seconds=record.leaderless_seconds,
            unmeasured_seconds=round(record.unmeasured, 3),
            voters=tuple(self._voters),
            leaders=tuple(self._leaders),
        )


def _get_role(member: Member | None) -> RaftRole:
    if member is None:
        return RaftRole.NON_MEMBER
    return RaftRole.LEARNER if member.learner else RaftRole.VOTER


def _ip_sort_key(address: str) -> tuple[int, ...]:
    return tuple(int(part) for part in address.split("."))
