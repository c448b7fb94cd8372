"""Asks every member, ten times a second, and reports what it saw."""

from __future__ import annotations

import asyncio
import re
import time
from dataclasses import replace
from pathlib import Path

from awsstage.cloudmap.hosts import HOSTS_FILE as HOSTS
from awsstage.cloudmap.hosts import read_hosts
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.servers.etcd.launcher.client import Gateway, Member, NoAnswer, Silent, Status
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.observer.record import (
    GONE_SECONDS,
    SILENT_SECONDS,
    LeaderAt,
    LeaderView,
    MemberSeen,
    ObserverResult,
    ObserverSnapshot,
    Record,
    Sample,
    VotersAt,
)
from quorumshift_rehearsal.observer.stock import StockGateway
from quorumshift_rehearsal.reporting import standard_input, write_report
from quorumshift_rehearsal.stock import stock_server
from quorumshift_rehearsal.syncobj.client import ContractGateway

INTERVAL_SECONDS = 0.1
TROUBLED_INTERVAL_SECONDS = 0.02
"""While no leader is known: the end of the gap is then known more exactly."""
_LIST_SECONDS = 0.25
_REPORT_SECONDS = 0.5
_BEAT_SECONDS = 0.05
_BLIND_SECONDS = 0.25
_IP = re.compile(r"[\d.]+")


def run(instances: Path, port: int, *, etcd: bool, stock: str = "") -> int:
    """Watch until asked to finish. Returns the exit code."""
    if stock:
        server, folder = stock_server(stock), instances if instances.is_dir() else instances.parent
        return asyncio.run(_run(instances, StockGateway(server, folder), server.asks_every))
    return asyncio.run(_run(instances, Gateway(port) if etcd else ContractGateway(port)))


async def _run(instances: Path, gateway: Gateway, interval: float | None = None) -> int:
    commands = await standard_input()
    watch = Watch(gateway, instances)
    told = asyncio.create_task(commands.readline())
    endless = [asyncio.create_task(watch.beat()), asyncio.create_task(watch.follow(interval))]
    ended, _ = await asyncio.wait([told, *endless], return_when=asyncio.FIRST_COMPLETED)
    for task in ended:
        task.result()  # raises what went wrong in one that should not have ended
    for task in endless:
        task.cancel()
    if told.result().strip() == b"finish":
        write_report(result=watch.result())
    await watch.close()
    gateway.close()
    return 0


class MemberPoller:
    """One address that may have a member. An answer may take longer than the interval between two
    samples; it is then waited for, not asked for again."""

    def __init__(self, gateway: Gateway, address: str, now: float) -> None:
        self.status: Status | None = None
        self.heard_at = now
        self.up = False
        self.listens = False
        self._gateway = gateway
        self._address = address
        self._asking: asyncio.Task[None] | None = None

    def ask(self) -> asyncio.Task[None]:
        """Ask, unless an answer is still awaited."""
        if self._asking is None or self._asking.done():
            self._asking = asyncio.create_task(self._ask())
        return self._asking

    async def _ask(self) -> None:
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
        if self._asking is not None:
            self._asking.cancel()
            await asyncio.gather(self._asking, return_exceptions=True)


class Watch:
    """Takes the samples. ``members``: the newest configuration, of the leader where there is one,
    else of the voter that has applied most."""

    def __init__(self, gateway: Gateway, instances: Path) -> None:
        self.members: tuple[Member, ...] = ()
        self.record = Record()
        self._gateway = gateway
        self._instances = instances
        self._pollers: dict[str, MemberPoller] = {}
        self._clock = asyncio.get_running_loop().time
        self._began = self._clock()
        self._began_epoch = time.time()
        self._listed_at = 0.0
        self._blind = 0.0
        self._voters: list[VotersAt] = []
        self._leaders: list[LeaderAt] = []
        self._reported: tuple[float, object] = (0.0, None)

    async def beat(self) -> None:
        """Notice when this process was not given the processor."""
        while True:
            before = self._clock()
            await asyncio.sleep(_BEAT_SECONDS)
            late = self._clock() - before - _BEAT_SECONDS
            if late > _BLIND_SECONDS:
                self._blind += late

    async def follow(self, interval: float | None = None) -> None:
        """Sample and report, for ever. ``interval``: for a server that is costly to ask."""
        self._report()
        while True:
            before = self._clock()
            pause = TROUBLED_INTERVAL_SECONDS if self.record.troubled else INTERVAL_SECONDS
            pause = interval or pause
            await self._sample(pause)
            self._report()
            await asyncio.sleep(max(0.0, before + pause - self._clock()))

    async def close(self) -> None:
        """Give up what is still awaited."""
        for poller in self._pollers.values():
            await poller.close()

    async def _sample(self, timeout: float) -> None:
        before = {member.address for member in self.members}
        questions = [self._poller(address).ask() for address in self._addresses()]
        if questions:
            await asyncio.wait(questions, timeout=timeout)
        if self._clock() - self._listed_at > _LIST_SECONDS:
            await self._list()
        sample = self._now()
        if sample.leader is None or sample.leader != self.record.leader:
            # Something has changed; was it the configuration, too?
            await self._list()
            sample = self._now()
        joined = {member.address for member in self.members} - before
        if joined and not sample.has_quorum:  # they have not been asked since they joined
            await asyncio.wait([self._poller(address).ask() for address in joined])
            sample = self._now()
        self._blind = 0.0
        self.record.add(sample)
        self._note()

    def _addresses(self) -> set[str]:
        """Members alone, once there are any: others have no etcd to ask."""
        listed = {member.address for member in self.members}
        if listed and not self.record.troubled:
            return listed
        return listed | set(read_instances(self._instances))

    def _poller(self, address: str) -> MemberPoller:
        if address not in self._pollers:
            self._pollers[address] = MemberPoller(self._gateway, address, self._clock())
        return self._pollers[address]

    def _elapsed(self) -> float:
        return self._clock() - self._began

    async def _list(self) -> None:
        self._listed_at = self._clock()
        address = self._best_informed()
        if address is None:
            return
        try:
            listed = (await self._gateway.members(address, SILENT_SECONDS / 2)).members
        except NoAnswer:
            return
        members = tuple(replace(one, address=self._locate(one)) for one in listed)
        if all(one.address for one in members):  # else a node of a new cluster has not started
            self.members = members

    def _locate(self, member: Member) -> str:
        """A member that is listed by name is where Cloud Map says, or said last. A twin under the
        same name does not take its place."""
        if _IP.fullmatch(member.address):
            return member.address
        found = (
            read_hosts(self._instances / HOSTS, [member.address])
            if self._instances.is_dir()
            else []
        )
        last = next((one.address for one in self.members if one.raft_id == member.raft_id), "")
        return last if last in found else next(iter(found), last)

    def _best_informed(self) -> str | None:
        """The leader in the highest term, else who has applied most. The last answer of a node
        that is no longer asked may be of any age."""
        asked = self._addresses()
        said = [
            ((status.leads, status.term, status.applied), address)
            for address, poller in self._pollers.items()
            if address in asked and poller.up and (status := poller.status) is not None
        ]
        return max(said)[1] if said else None

    def _now(self) -> Sample:
        standing: dict[str, LeaderView] = {}
        down: dict[str, float] = {}
        slow: set[str] = set()
        for member in self.members:
            if member.learner:
                continue
            poller = self._poller(member.address)
            if poller.up and poller.status is not None and poller.status.raft_id == member.raft_id:
                standing[member.raft_id] = LeaderView(poller.status.leader, poller.status.term)
            else:
                down[member.raft_id] = poller.heard_at - self._began
                silent = not poller.up and self._clock() - poller.heard_at < GONE_SECONDS
                slow |= {member.raft_id} if poller.listens and silent else set()
        return Sample(
            at=self._elapsed(),
            voters=frozenset(standing.keys() | down.keys()),
            standing=standing,
            down=down,
            blind=self._blind,
            slow=frozenset(slow),
        )

    def _note(self) -> None:
        """Write down what has changed."""
        at = round(self._elapsed(), 3)
        voters = tuple(sorted(member.address for member in self.members if not member.learner))
        if voters and (not self._voters or self._voters[-1].voters != voters):
            self._voters.append(VotersAt(at, voters))
        leader, term = self._leader(), self._term()
        last = self._leaders[-1] if self._leaders else None
        if leader is not None and (last is None or (last.leader, last.term) != (leader, term)):
            self._leaders.append(LeaderAt(at, leader, term))

    def _leader(self) -> str | None:
        said = self.record.leader
        return next(
            (m.address for m in self.members if said is not None and m.raft_id == said.leader), None
        )

    def _term(self) -> int:
        if self.record.leader is not None:
            return self.record.leader.term
        return max((v.status.term for v in self._pollers.values() if v.up and v.status), default=0)

    def _report(self) -> None:
        """A line when something has changed, and one every half second."""
        seen = self.snapshot()
        essence = (seen.members, seen.term, seen.leader, seen.has_quorum)
        if essence != self._reported[1] or seen.at - self._reported[0] >= _REPORT_SECONDS:
            self._reported = (seen.at, essence)
            write_report(snapshot=seen)

    def snapshot(self) -> ObserverSnapshot:
        """What is known now."""
        leader = self._leader()
        listed = {member.address: member for member in self.members}
        running = set(read_instances(self._instances))
        return ObserverSnapshot(
            at=round(self._elapsed(), 3),
            members=tuple(
                MemberSeen(
                    address=address,
                    standing=_standing(listed.get(address)),
                    is_leader=address == leader,
                    answering=address in listed and self._poller(address).up,
                )
                for address in sorted(listed.keys() | running, key=_numeric)
            ),
            term=self._term(),
            leader=leader,
            has_quorum=self._now().has_quorum,
            quorum_lost_seconds=self.record.quorum_lost_seconds,
            leader_changes=self.record.leader_changes,
            longest_gap_seconds=self.record.longest_gap_seconds,
        )

    def result(self) -> ObserverResult:
        """The whole time."""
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


def _standing(member: Member | None) -> RaftRole:
    if member is None:
        return RaftRole.NON_MEMBER
    return RaftRole.LEARNER if member.learner else RaftRole.VOTER


def _numeric(address: str) -> tuple[int, ...]:
    return tuple(int(part) for part in address.split("."))
