"""Rolling deployments in a row on one stage, under load: guarded, and by a bare script.

The guarded ones are started from outside, and last until their execution ends. The script takes
the same safe steps in the same order, with the same pause before and after each node. Neither
bakes the first node. All times are real, so a task starts far sooner than on AWS, and the guard's
share of the time is larger.
"""

from __future__ import annotations

import functools
import itertools
import math
import multiprocessing
import re
import statistics
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import cast

from awsstage.core.quick import import_moto
from benchmarks.page import Section, format_caption, format_spread, format_table
from quorumshift.adopt import presets
from quorumshift.config.settings import Settings
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import StepKind
from quorumshift.ports.raft import Draining, Ready
from quorumshift.wiring import Wiring
from quorumshift_rehearsal import ROLLING
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs.images import NEW_TAG
from quorumshift_rehearsal.result import Outcome
from quorumshift_rehearsal.rolling.deploying import (
    ExternalDeployment,
    UnguardedDeployment,
    update_service,
)
from quorumshift_rehearsal.rolling.shapes import SERVICE_PER_NODE, SHAPES
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.running import RunningService
from quorumshift_rehearsal.samples import ETCD, SAMPLES, Sample
from quorumshift_rehearsal.stock import NAMES
from quorumshift_rehearsal.stock.base import StockServer
from quorumshift_rehearsal.waiting import wait_for

RATE, STOCK_RATE, SPEED = 50, 20, 60.0
MOST_OVER_BARE, MOST_RELEASE_SECONDS, MOST_NINE_OVER_THREE = 1.2, 5.0, 3.5
_STEP_SECONDS, _DEPLOYMENT_SECONDS, _RECOVERY_SECONDS = 120.0, 900.0, 20.0


@dataclass
class Series:
    """One stage. ``guarded``, ``bare``: seconds of each deployment that ended well. ``releases``:
    seconds from "the cluster can spare the next node" to the release of its lock."""

    guarded: list[float] = field(default_factory=list)
    bare: list[float] = field(default_factory=list)
    releases: list[float] = field(default_factory=list)
    quorum_lost: float = 0.0
    acknowledged: int = 0
    lost: int = 0
    failed: int = 0
    failed_guarded: int = 0
    unguarded: str = "–"
    """How many requests failed in one deployment without a guard, and what else was lost."""


def measure(match: str, runs: int, bare: int, nine: int, command: str) -> Section:
    """``match``: part of a shape's name. ``runs``, ``bare``, ``nine``: how many deployments."""
    columns, missed = {}, []
    for shape in (one for one in SHAPES if match in one):
        three = _apart(shape, 3, runs, bare)
        large = _apart(shape, 9, nine, 0) if nine else Series()
        both = (three, large)
        deployed = len(three.guarded) + len(large.guarded)
        quorum_lost, lost = sum(one.quorum_lost for one in both), sum(one.lost for one in both)
        over_bare, over_three = (
            _ratio(three.guarded, three.bare),
            _ratio(large.guarded, three.guarded),
        )
        ordered = sorted(three.releases) or [math.nan]
        p95 = ordered[math.ceil(0.95 * len(ordered)) - 1]
        columns[shape] = {
            "deployed, three nodes": f"{len(three.guarded)} of {runs}",
            "deployed, nine nodes": f"{len(large.guarded)} of {nine}",
            "seconds without a quorum": f"{quorum_lost:g}",
            "writes acknowledged": f"{sum(one.acknowledged for one in both):,}",
            "of them lost": f"{lost:,}",
            "requests failed": f"{sum(one.failed for one in both):,}",
            "guarded, s": format_spread(three.guarded),
            "bare script, s": format_spread(three.bare),
            "guarded / bare": f"{over_bare:.2f}",
            "until the release, p95, s": f"{p95:.1f} (of {len(three.releases)})",
            "nine nodes, s": format_spread(large.guarded),
            "nine / three": f"{over_three:.2f}",
        }
        goals = {
            f"{deployed} of {runs + nine} deployed": deployed < runs + nine,
            f"{quorum_lost} s without a quorum, {lost} writes lost": quorum_lost or lost,
            f"{over_bare:.2f} times the bare script": over_bare > MOST_OVER_BARE,
            f"{p95:.1f} s until a release": p95 > MOST_RELEASE_SECONDS,
            f"nine nodes take {over_three:.2f} times as long": over_three > MOST_NINE_OVER_THREE,
        }
        missed += [f"{shape}: {text}" for text, holds in goals.items() if holds]
    names = next(iter(columns.values()), {})
    rows = [(name, *(column[name] for column in columns.values())) for name in names]
    head = ("measured (three values: minimum / median / maximum)", *columns)
    return Section(f"{format_caption(command)}\n\n{format_table(head, rows)}", tuple(missed))


def measure_servers(match: str, runs: int, jobs: int, command: str) -> Section:
    """The stock servers. ``match``: a regular expression for ``SERVER SHAPE``. ``jobs``: how many
    stages run side by side."""
    rows, missed = [], []
    chosen = [
        (server, shape)
        for server, shape in itertools.product(NAMES, SHAPES)
        if re.search(match, f"{server} {shape}")
        and server != "kafka"  # the bare script waits only for the quorum, and not for partitions
        and (shape == SERVICE_PER_NODE or server not in presets.list_names())
    ]
    with ThreadPoolExecutor(jobs) as pool:
        found = pool.map(lambda one: _apart(one[1], 3, runs, runs, one[0]), chosen)
    for (server, shape), one in zip(chosen, found, strict=True):
        ratio = _ratio(one.guarded, one.bare)
        seconds = (
            f"{statistics.median(each or [math.nan]):.0f}" for each in (one.guarded, one.bare)
        )
        failed = f"{one.failed_guarded / runs:.0f}"
        rows.append((server, shape, *seconds, f"{ratio:.2f}", failed, one.unguarded))
        if len(one.guarded) < runs or one.lost or one.quorum_lost or ratio > MOST_OVER_BARE:
            missed.append(f"{server}, {shape}: {ratio:.2f} times the bare script; {one}")
    head = ("server", "shape", "guarded, s", "script, s", "ratio", "failed requests", "unguarded")
    return Section(f"{format_caption(command)}\n\n{format_table(head, rows)}", tuple(missed))


def _ratio(these: Sequence[float], those: Sequence[float]) -> float:
    return statistics.median(these) / statistics.median(those) if these and those else math.nan


def _apart(shape: str, nodes: int, runs: int, bare: int, sample: str = ETCD.name) -> Series:
    """A process holds only one embedded AWS."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), import_moto) as pool:
        return pool.submit(_series, shape, nodes, runs, bare, SAMPLES[sample]).result()


def _series(shape: str, nodes: int, runs: int, bare: int, sample: Sample) -> Series:
    found = Series()
    rate, speed = STOCK_RATE if sample.stock else RATE, min(SPEED, sample.speed)
    options = Options(
        nodes, rate, 50, speed, None, sample.file(), engine=ROLLING, shape=shape, bakes=False
    )
    with Rehearsal(options) as rehearsal:
        rehearsal.bring_up()
        now, load, server = rehearsal.running, rehearsal.load, rehearsal.program.server
        assert load is not None
        back = NEW_TAG if sample.stock else now.configuration.service.image_tag  # no downgrade
        tags = itertools.cycle((NEW_TAG, back))
        for _ in range(runs):
            _guarded(now, next(tags), found)
        found.failed_guarded = load.snapshot().failed
        rehearsal.remove_guard()
        for _ in range(bare):
            began = time.monotonic()
            _Script(now, server).run(next(tags))
            found.bare.append(time.monotonic() - began)
        counted = load.finish(quorum=now.observer.snapshot().has_quorum)
        found.quorum_lost = now.observer.snapshot().quorum_lost_seconds
        if server and (options.per_node or server.joins_itself):
            found.unguarded = _unguarded(rehearsal)
    found.acknowledged, found.failed = counted.acknowledged, counted.failed
    found.lost = counted.lost + counted.unreadable
    print(f"{sample.name}, {shape}, {nodes} nodes: {found}", file=sys.stderr, flush=True)
    return found


def _unguarded(rehearsal: Rehearsal) -> str:
    now, load = rehearsal.running, rehearsal.start_users()
    deployment = UnguardedDeployment(now)
    deployment.start()
    wait_for(now.world, deployment.ended, "the end of the deployment", _DEPLOYMENT_SECONDS)
    time.sleep(_RECOVERY_SECONDS)  # the same window for each server
    stands = now.observer.snapshot().leader is not None
    counted = load.finish(quorum=stands)
    lost = f", {counted.lost} writes lost" if counted.lost else ""
    return f"{counted.failed}{lost}{'' if stands else ', no leader afterwards'}"


def _guarded(now: RunningService, tag: str, found: Series) -> None:
    """One service can spare a node when a further one votes; the other shape, when all are back."""
    events, configuration = now.world.events, now.configuration
    enough = configuration.service.desired_count + (not configuration.cluster.services)
    execution, began = ExternalDeployment(now, tag), events.now()
    could_spare, can = list[float](), bool(configuration.cluster.services)

    def ended() -> bool:
        nonlocal can
        could, can = can, len(_voters(now)) >= enough
        if can and not could:
            could_spare.append(events.now())
        return execution.ended()

    execution.start()
    wait_for(now.world, ended, "the end of the deployment", _DEPLOYMENT_SECONDS)
    seconds, (outcome, cause) = events.now() - began, execution.outcome()
    print(f"{outcome} after {seconds:.1f} s {cause}", file=sys.stderr, flush=True)
    if outcome is Outcome.DEPLOYED:
        found.guarded.append(seconds)
    released = [one.at for one in events.all("task") if one.data.get("protected") is False]
    for since in could_spare:
        found.releases += [at - since for at in released if at > since][:1]


def _voters(now: RunningService) -> set[str]:
    members = now.observer.snapshot().members
    return {one.address for one in members if one.standing is RaftRole.VOTER and one.answering}


class _Script:
    """Replaces one node at a time, the leader last. It keeps no record, and has no gates."""

    def __init__(self, now: RunningService, server: StockServer | None) -> None:
        self._now, self._configuration = now, now.configuration
        settings = Settings.unprovisioned(now.configuration)
        settings = server.for_operator(settings) if server else settings
        self._wiring = Wiring(settings, lambda name, *_: now.world.client(name))
        self._raft = self._wiring.raft
        self._can = self._raft.dialect
        self._requests = self._wiring.server_kind.list_restart_steps(settings)
        self._old = {one.address: one for one in now.ecs.tasks() if one.wanted}
        self._voters = set(self._old)

    def run(self, tag: str) -> None:
        now, configuration, left = self._now, self._configuration, set(self._old)
        if not configuration.cluster.services:
            self._protect(sorted(left), enabled=True)
            update_service(now.world, configuration, configuration.names.service, tag)
        if configuration.raft.snapshot_days:
            self._repeat(self._save_snapshot)
        self._stabilise()
        while left:
            old = min(left, key=lambda one: (one == now.observer.snapshot().leader, one))
            left.remove(old)
            if configuration.cluster.services:
                self._repeat(lambda at=old: self._drain(at))
                self._move_leadership(old)
                update_service(now.world, configuration, self._old[old].service, tag)
            else:
                self._swap(old)
            self._until(lambda gone=old: len(_voters(now) - {gone}) == len(self._old))
            if StepKind.DONE in self._requests:
                self._repeat(lambda: cast("Ready", self._raft).done(sorted(_voters(now))))
            self._stabilise()
        self._until(UnguardedDeployment(now).ended)
        if not configuration.cluster.services:
            self._protect(sorted(self._voters), enabled=False)

    def _save_snapshot(self) -> None:
        wiring, leader = self._wiring, str(self._now.observer.snapshot().leader)
        source = wiring.server_kind.snapshots(wiring.settings, wiring.access)
        with (self._now.world.directory / "snapshot").open("wb") as file:
            file.writelines(source.snapshot(leader, _STEP_SECONDS))

    def _stabilise(self) -> None:
        def healthy() -> bool:
            view = self._raft.observe(sorted(_voters(self._now)))
            well = sum(
                bool(one.leader or not self._can.membership_list)
                and not (one.unhealthy_reason or one.needed)
                for one in view.reports.values()
            )
            return well == len(self._old) and not view.incomplete

        self._until(healthy)
        time.sleep(self._configuration.raft.stabilisation_seconds)

    def _swap(self, old: str) -> None:
        via = sorted(self._voters)

        def spares() -> list[str]:
            tasks = (one for one in self._now.ecs.tasks() if one.wanted and one.proved)
            return [one.address for one in tasks if one.address not in (*self._old, *via)]

        self._until(lambda: bool(spares()))
        new = spares()[0]
        self._repeat(lambda: self._raft.admit(new, via))
        self._until(lambda: new in self._raft.observe([new]).reports)  # it serves clients
        if self._can.learners_at_a_time:
            self._repeat(lambda: self._raft.promote(self._id(new), via))
        else:
            self._until(lambda: new in _voters(self._now))
        if self._can.automatic_promotion:  # its vote cannot be undone, so it is watched first
            time.sleep(self._configuration.raft.stabilisation_seconds)
        self._move_leadership(old)
        self._voters = {*via, new} - {old}
        remove = functools.partial(self._raft.remove, self._id(old), [*sorted(self._voters), old])
        stops_first = self._now.observer.snapshot().leader == old
        if not stops_first:
            self._repeat(remove)
        self._protect([old], enabled=False)
        self._protect([new], enabled=True)
        if stops_first:
            self._until(lambda: self._now.observer.snapshot().leader not in (old, None))
            self._repeat(remove)

    def _drain(self, old: str) -> None:
        voters = sorted(_voters(self._now))
        report = self._raft.observe(voters).reports.get(old)
        if self._requests & {StepKind.DRAIN, StepKind.TRANSFER}:
            cast("Draining", self._raft).drain(old, voters)
        elif report and report.sole_copies:
            cast("Draining", self._raft).drain(report.raft_id, voters)
            raise Transient(f"{old} still has {report.sole_copies}")

    def _move_leadership(self, old: str) -> None:
        if self._now.observer.snapshot().leader == old and self._can.leadership_transfer:
            to = max(_voters(self._now) - {old}, key=lambda one: one not in self._old)
            self._repeat(
                lambda: self._raft.transfer(self._id(to), [old, *sorted(_voters(self._now))])
            )
            self._until(lambda: self._now.observer.snapshot().leader not in (old, None))

    def _id(self, address: str) -> str:
        if report := self._raft.observe([address]).reports.get(address):
            return report.raft_id
        raise Transient(f"{address} does not answer")

    def _protect(self, addresses: Sequence[str], *, enabled: bool) -> None:
        tasks = {one.address: one.arn for one in self._now.ecs.tasks()}
        self._now.world.client("ecs").update_task_protection(
            cluster=self._configuration.names.cluster,
            tasks=[tasks[one] for one in addresses],
            protectionEnabled=enabled,
            **({"expiresInMinutes": self._configuration.raft.lock_minutes} if enabled else {}),
        )

    def _repeat(self, change: Callable[[], None]) -> None:
        def done() -> bool:
            try:
                change()
            except Transient:
                return False
            return True

        self._until(done)

    def _until(self, holds: Callable[[], bool]) -> None:
        wait_for(self._now.world, holds, "a step of the bare script", _STEP_SECONDS)
