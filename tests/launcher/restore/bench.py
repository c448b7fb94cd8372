"""Runs ``recover --snapshot --overwrite`` with the real use case and etcd adapter, against tasks
that a subclass provides. There is a model (model.py), and launchers with real etcd (real.py).

A *call* is one request that the use case makes through a port, such as ``fence`` or ``stop_task``.
``on_call`` runs before and after each one, and can raise to inject a fault.
"""

import hashlib
from dataclasses import replace
from types import SimpleNamespace

from quorumshift.domain.cluster.observation import Colour, MemberListSource, Task
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import SnapshotFailed
from quorumshift.ports.tasks import Roster
from quorumshift.usecases.backups.snapshots import SnapshotSaver
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.recovery.overwriter import Overwriter
from quorumshift.usecases.recovery.recover import QuorumRecovery
from quorumshift.usecases.recovery.restore_checks import RestoreChecks
from quorumshift.usecases.repairs.reconcile import ReconcileResult
from tests.usecases.memory_recovery import MemorySnapshots

GOOD = "s3://kept/2027-01-15/release-7.db"
_NOT_A_DATABASE = b"not a database".ljust(512)
GARBAGE = _NOT_A_DATABASE + hashlib.sha256(_NOT_A_DATABASE).digest()
"""A file that passes the hash check, and that no task can restore."""
BEFORE, AFTER = "before", "after"
LAMBDA_SECONDS = 900


class Killed(BaseException):
    """The Lambda function has died."""


class Bucket(MemorySnapshots):
    """Reads a snapshot in several pieces, as S3 does."""

    def save(self, name, pieces):
        return super().save(f"s3://kept/{name}", pieces)

    def read(self, location):
        if location not in self.saved:
            raise SnapshotFailed(f"cannot read {location}: NoSuchKey")
        content = self.saved[location]
        size = len(content) // 3 + 1
        for start in range(0, len(content), size):
            yield content[start : start + size]


class Choices:
    """The journal in which ``recover`` records its restores."""

    def __init__(self):
        self.written = []

    def write(self, choice):
        self.written.append(choice)

    def newest_first(self, since):
        return reversed(self.written)


class Watched:
    """Passes calls on to a port, and reports each one to the bench."""

    def __init__(self, port, bench):
        self._port, self._bench = port, bench

    def __getattr__(self, name):
        method = getattr(self._port, name)
        if not callable(method):
            return method

        def call(*arguments):
            self._bench.on_call(name, BEFORE)
            result = method(*arguments)
            self._bench.on_call(name, AFTER)
            return result

        return call


class Bench:
    """A subclass sets ``clock`` and ``port`` (the recovery port), and implements ``connect``,
    ``connect_to_snapshots``, ``list_running``, ``put``, ``read_keys``, ``delete``,
    ``take_snapshot``, ``regrow`` and ``end_task``.

    ``stopping``: the addresses of the tasks that were told to stop, and still run.
    ``busy``: what to report as the deployment in progress.
    """

    policy = Policy()
    cut_offs = None
    server = "etcd"
    """The starter that the service was created from."""

    def __init__(self):
        self.bucket, self.choices, self.restores = Bucket(), Choices(), Choices()
        self.stopping = set()
        self.busy = ""
        self.on_call = lambda name, moment: None

    def roster(self, deployment):
        running = [address for address in self.list_running() if address not in self.stopping]
        tasks = (Task(f"arn:{address}", address, Colour.BLUE, ready=True) for address in running)
        return Roster(tuple(tasks), self.size, stopping=tuple(self.stopping))

    def stop_task(self, task, reason):
        self.stopping.add(task.removeprefix("arn:"))

    def why_busy(self):
        return self.busy

    def observe(self):
        return Observer(self, self.connect(), self.clock, self.policy).observe(None)

    def list_clusters_with_quorum(self):
        """Return the voters of each cluster that can acknowledge a write."""
        views = (self.connect().observe([address]) for address in self.list_running())
        confirmed = (view for view in views if view.membership is MemberListSource.CONFIRMED)
        return {frozenset(member.raft_id for member in view.members) for view in confirmed}

    def save(self, location):
        if self.cut_offs:
            self.build_recovery().saver.record_cut_offs(self.observe())
        self.bucket.saved[location] = self.take_snapshot()
        return location

    def delete_a_key_after_a_snapshot(self):
        """Save ``GOOD`` with the key "precious". Then delete that key, and write "later"."""
        self.put("precious")
        self.delete("later")
        self.save(GOOD)
        self.delete("precious")
        self.put("later")

    def connect_as_function(self):
        """Return a Lambda function's Raft client, and its source of snapshots."""
        return self.connect(), self.connect_to_snapshots()

    def build_recovery(self, **choices):
        """Build what a new Lambda invocation has."""
        raft, source, tasks, ecs = (
            Watched(port, self) for port in (*self.connect_as_function(), self.port, self)
        )
        observer = Observer(ecs, raft, self.clock, self.policy)
        saver = SnapshotSaver(observer, source, self.bucket, self.policy, self.cut_offs)
        overwriter = Overwriter(
            observer,
            ecs,
            raft,
            tasks,
            self.bucket,
            saver,
            ecs.stop_task,
            ecs.why_busy,
            self.clock,
            self.policy,
        )
        reconciler = SimpleNamespace(reconcile=lambda: ReconcileResult("", "They will join."))
        recovery = QuorumRecovery(observer, tasks, self.bucket, reconciler, self.clock, self.policy)
        checks = RestoreChecks(None, self.bucket, None, self.choices, self.restores)
        if self.server == "etcd":
            checks = replace(checks, raft=raft, fetch_launchers=tasks.fetch_launchers)
        parts = {"overwriter": overwriter, "checks": checks, "cut_offs": self.cut_offs}
        return replace(recovery, saver=saver, **parts, **choices)

    def run_command(self, location=GOOD):
        """Do what the command does: plan, save a safety snapshot, and confirm the plan."""
        recovery = self.build_recovery(snapshot_location=location, may_overwrite=True)
        planned = recovery.preview()
        if not planned.plan.confirmation_key:
            return planned
        if planned.plan.can_be_saved:
            undo = self.save(f"s3://kept/2027-01-15/before-restore/{len(self.bucket.saved)}.db")
            recovery = replace(recovery, undo_location=undo)
        return recovery.recover(planned.plan.confirmation_key, LAMBDA_SECONDS)

    def write_before_fence(self, key):
        """Have the old cluster acknowledge a write at the last moment of the next restore."""

        def on_call(*call):
            if call == ("fence", BEFORE):
                self.on_call = lambda *_: None
                self.put(key)

        self.on_call = on_call

    def fail_once(self, name, moment, error):
        """Raise ``error`` at the next such call."""

        def on_call(*call):
            if call == (name, moment):
                self.on_call = lambda *_: None
                raise error

        self.on_call = on_call
