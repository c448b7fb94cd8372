"""Injects one fault into a recovery, lets the operator follow the output, and checks the result.

A client writes before each call that the product makes. The operator runs ``status`` once the first
command has ended, and may then run ``MAX_COMMANDS`` more. An instruction to stop several tasks
counts as one command.
"""

import copy
import itertools
import re
from collections import Counter
from typing import NamedTuple
from unittest import mock

from quorumshift.cli.errors import ExitCode
from tests.launcher.restore.bench import AFTER, BEFORE, GARBAGE, GOOD, Killed
from tests.launcher.restore.on_call import reading
from tests.launcher.restore.on_call.faults import Fault, Operation, Run
from tests.launcher.restore.on_call.model import FaultyModel, InlineExecutor
from tests.launcher.restore.on_call.own_server import OwnServerModel
from tests.launcher.restore.on_call.reading import STATUS, STOP, flatten
from tests.launcher.restore.on_call.terminal import Output, Terminal

MAX_COMMANDS = 4
RECOVER = "quorumshift recover"
_BAD = "s3://kept/2027-01-15/copied/bad.db"
_FIRST_COMMANDS = {
    Operation.RESTORE: f"{RECOVER} --snapshot {GOOD}",
    Operation.BAD_RESTORE: f"{RECOVER} --snapshot {_BAD}",
    Operation.LOST_QUORUM: RECOVER,
    Operation.TOTAL_LOSS: RECOVER,
}
_SNAPSHOT_LOSS = re.compile(r"All writes after")
_RESTART_LOSS = re.compile(r"[Ww]rites that [^:]*? (are|will be permanently) lost")


class Violation(AssertionError):
    """An invariant doesn't hold. The message ends with the operator's transcript."""


class _Start(NamedTuple):
    """The call that started a cluster. ``position``: its command's place among the outputs."""

    call: str
    position: int
    snapshots: dict[str, bytes]
    tasks_with_files: list[str]


class Incident:
    """One run on one bench.

    ``calls``: the port methods that the first command used, up to the fault.
    ``commands``: how many commands the operator needed after ``status``.
    """

    def __init__(self, bench, run):
        self.bench, self.run = bench, run
        self.calls, self.commands, self.outputs = [], 0, []
        self._terminal = Terminal(bench)
        self._victim, self._is_injected = "", False
        self._acknowledged, self._keys = [], itertools.count()
        self._problems = []
        self._last_start = None

    def play(self):
        """Raise ``Violation`` unless the operator gets out, and every invariant holds."""
        self._victim = self._prepare()[self.run.victim]
        self.bench.on_call = self._on_call
        self._type(_FIRST_COMMANDS[self.run.operation])
        if self.run.fault is Fault.PAUSE:
            self._wake_victim()
        self._follow_advice()
        self._check_outcome()
        if self.run.fault is Fault.FREEZE:
            self._wake_victim()
            self._check_outcome()
        if self.bench.server != "etcd" and re.search("etcd|launcher|#by-hand", self.transcript):
            self._problems.append("the advice is for etcd")
        if self._problems:
            problems = "; ".join(dict.fromkeys(self._problems))
            raise Violation(f"{self.run}: {problems}\n\n{self.transcript}")
        return self

    @property
    def transcript(self):
        return "\n\n".join(map(str, self.outputs))

    def _prepare(self):
        """Cause the trouble that the operation answers. Return the tasks in the victims' order."""
        bench = self.bench
        bench.delete_a_key_after_a_snapshot()
        bench.bucket.saved[_BAD] = GARBAGE
        self._write()
        leader = bench.find_leader()
        tasks = [leader, *sorted(set(bench.list_running()) - {leader})]
        survivors = {Operation.LOST_QUORUM: bench.size // 2, Operation.TOTAL_LOSS: 0}
        kept = tasks[: survivors.get(self.run.operation)]
        for address in tasks[len(kept) :]:
            bench.end_task(address)
        bench.wait()
        return [*kept, *sorted(set(bench.list_running()) - set(kept))]

    # The product's calls

    def _on_call(self, call, moment):
        if self.bench.clock.now() > self._terminal.functions.deadline:
            raise Killed("Task timed out after 900.00 seconds")
        # A restore may start a cluster even if the call fails.
        if (call, moment) in (("restore", BEFORE), ("restart_alone", AFTER)):
            self._note_start(call)
        if moment == AFTER:
            return
        self._write()
        if self._is_injected or self.outputs:
            return
        self.calls.append(call)
        if (call, self.calls.count(call)) == (self.run.call, self.run.occurrence):
            self._is_injected = True
            self.bench.inject(self.run.fault, self._victim)
            if self.run.kills_function:
                raise Killed

    def _note_start(self, call):
        """Remember which command gave the cluster its data, and what other copies existed."""
        bench = self.bench
        self._last_start = _Start(
            call, len(self.outputs), dict(bench.bucket.saved), bench.list_tasks_with_files()
        )

    def _write(self):
        key = f"write {next(self._keys):04}"
        clusters = self.bench.write_everywhere(key)
        if clusters:
            self._acknowledged.append(key)
        if clusters > 1:
            self._problems.append("two clusters acknowledged a write")

    def _wake_victim(self):
        if self._is_injected and self._victim in self.bench.list_running():
            self.bench.resume(self._victim)
            self._write()
            self._wait()

    def _wait(self):
        self.bench.wait()
        self._write()

    # The operator

    def _follow_advice(self):
        steps = self._read_status()
        while steps:
            if self.commands >= MAX_COMMANDS:
                self._problems.append(f"the operator is not done after {MAX_COMMANDS} commands")
                return
            command, *steps = steps
            self.commands += 1
            output = self._type(command)
            if steps:
                continue
            if output.code != ExitCode.OK:
                steps = reading.find_steps(output)
                self._check_not_refused(output, steps)
            if not steps and (steps := self._read_status()):
                self.commands += 1  # `status` was needed to go on

    def _read_status(self):
        status = self._terminal.run(STATUS)
        self.outputs.append(status)
        self._check_agreement(status)
        return reading.find_steps(status)

    def _type(self, command):
        """Run a command, and give ECS and the reconciler time to react."""
        words = command.split()
        if command.startswith(STOP):
            for task in words[3:]:
                self.bench.stop_task(task, "as advised")
            output = Output(command, 0, "")
        elif words[1] == "replace":
            refusal = self.bench.replace_node(words[2])
            output = Output(command, ExitCode.REFUSED if refusal else 0, refusal)
        elif words[1] == "doctor":
            output = Output(command, 0, "")
        else:
            output = self._terminal.run(command)
            self._check_output(output)
        self.outputs.append(output)
        self._wait()
        return output

    # The invariants

    def _check_output(self, output):
        if contradiction := reading.find_contradiction(output):
            self._problems.append(f"`{output.command}` says {contradiction}")
        text = flatten(output.text)
        offer = re.search(r"add (--snapshot \S+) to see the restore steps", text)
        if offer and "\n1. " not in self.bench.ask_colleague(f"{RECOVER} {offer[1]}").text:
            self._problems.append(f"the advice to {offer[0]} was refused")
        if undo := re.search(r"To undo the restore, .* --snapshot (\S+)", text):
            self._check_undo(undo[1], flatten(self.transcript) + text)
        claims_cluster = "is now the leader" in text or "the cluster has its previous data" in text
        if claims_cluster and not self.bench.list_clusters_with_quorum():
            self._problems.append(f"`{output.command}` reports a cluster that doesn't work")

    def _check_undo(self, location, told):
        """The safety snapshot must have every write that is gone, unless a loss was reported."""
        if _RESTART_LOSS.search(told) or "may lack the last writes" in told:
            return
        snapshot, keys = self.bench.bucket.saved[location], self.bench.read_keys()
        gone = (key for key in self._acknowledged if key not in keys)
        if not all(self.bench.holds(snapshot, key) for key in gone):
            self._problems.append("undoing the restore would lose an acknowledged write")

    def _check_not_refused(self, output, steps):
        """Plain ``recover`` may change nothing if it gives another step. No other command may."""
        has_other_step = output.command == RECOVER and set(steps) - {RECOVER}
        if output.code == ExitCode.USAGE or (
            output.code == ExitCode.REFUSED and not has_other_step
        ):
            self._problems.append(f"the advised `{output.command}` was refused")

    def _check_agreement(self, status):
        """Compare ``status`` with the plan that a second operator would get from ``recover``."""
        plan = self.bench.ask_colleague(RECOVER)
        if reading.find_contradiction(status):
            self._problems.append(f"`status` says {reading.find_contradiction(status)}")
        advised = reading.list_restore_commands(status.text)
        if advised and advised != reading.list_restore_commands(plan.text):
            self._problems.append(f"`status` advises {advised}, unlike:\n{plan}")
        if ("quorum     OK" in status.text) != bool(self.bench.list_clusters_with_quorum()):
            self._problems.append("`status` is wrong about the quorum")

    def _check_outcome(self):
        written = len(self._acknowledged)
        self._write()
        if len(self._acknowledged) == written:
            self._problems.append("the cluster doesn't accept writes")
        if self._problems:  # there may not be exactly one cluster to read
            return
        keys = self.bench.read_keys()
        if not keys & {"precious", "later"}:
            self._problems.append("the cluster has neither the old nor the restored data")
        if lost := [key for key in self._acknowledged if key not in keys]:
            self._check_loss_is_reported(lost)

    def _check_loss_is_reported(self, lost):
        """The command that started the surviving cluster must say that writes are lost, and name
        the newest snapshot that has any of them."""
        if self._last_start is None:
            self._problems.append(f"{lost[0]!r} is gone, although no cluster was started")
            return
        call, position, snapshots, tasks_with_files = self._last_start
        text = flatten(self.outputs[position].text)
        if "No task has the cluster's data" in text and tasks_with_files:
            self._problems.append(f"the data on {tasks_with_files[0]} was hidden")
        if not (_SNAPSHOT_LOSS if call == "restore" else _RESTART_LOSS).search(text):
            self._problems.append(f"{lost[0]!r} was acknowledged and is gone, without a word")
        for key in reversed(lost):
            if copies := [name for name in snapshots if self.bench.holds(snapshots[name], key)]:
                if not any(name in text for name in copies):
                    self._problems.append(f"{copies[-1]} has lost writes, and was not named")
                return


class _WithColleague:
    def ask_colleague(self, command):
        """Run a command without confirming it, on a copy, because it may take time."""
        on_call, self.on_call = self.on_call, lambda *_: None
        twin = copy.deepcopy(self)
        self.on_call = on_call
        return Terminal(twin).run(command, confirms=False)


class _EtcdModel(_WithColleague, FaultyModel):
    pass


class _OwnModel(_WithColleague, OwnServerModel):
    pass


MODELS = {"etcd": _EtcdModel, "http": _OwnModel}


def play_on_model(run, server="etcd"):
    """Play a run on the server's model, and return the incident. Raises ``Violation``."""
    with (
        mock.patch("quorumshift.servers.etcd.nodes.ThreadPoolExecutor", InlineExecutor),
        mock.patch("quorumshift.servers.http.control.ThreadPoolExecutor", InlineExecutor),
    ):
        return Incident(MODELS[server](run.size), run).play()


def list_runs(operation, size, server="etcd"):
    """Return a run for each fault of each task at each call, with and without the function."""
    calls = play_on_model(Run(operation, size, Fault.KILL, victim=0, call=""), server).calls
    occurrences = Counter(calls)
    return [
        Run(operation, size, fault, victim, call, occurrence + 1, kills_function)
        for call, count in occurrences.items()
        for occurrence in range(count)
        for fault, victim, kills_function in itertools.product(Fault, range(size), (False, True))
    ]
