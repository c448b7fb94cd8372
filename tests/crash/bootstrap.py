"""Simulates the bootstrap of a service that has no Raft cluster yet, with injected faults.

Schedules use the notation in ``faults.py``. Besides call faults and outages (including
``dynamodb``, and ``nodes`` for the bootstrap port), they can contain these events:

- ``task``: task number ``#WHICH`` is lost. With ``reused``, its replacement gets its address.
- ``two``, ``all``: two tasks or all tasks are lost. ``allReused`` also reuses their addresses.
- ``keep``: the periodic reconciler runs an extra time.
- ``recover``: an operator runs ``quorumshift recover``, and confirms its plan.
- ``noEvents``: ECS's events are lost from then on.

For example, to lose all tasks at second 20 and recover at second 200:

    python -m tests.crash.bootstrap 'all@20 recover@200'
"""

import contextlib
import functools
import itertools
import random
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from unittest import mock

import botocore.exceptions

from quorumshift.adapters.connection import NoReply, NotSent
from quorumshift.adapters.http import JsonResponse
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.domain.recovery.quorum_recovery import Recovered
from quorumshift.domain.serialization import from_json
from quorumshift_rehearsal import CODEDEPLOY
from tests.adapters.aws.api import make_client_error
from tests.crash.faults import CALLS, Fault, Schedule, read, tell
from tests.crash.functions import FunctionError
from tests.crash.recording import strikes
from tests.crash.service import LOST, Task
from tests.crash.world import BEGAN, World
from tests.servers.memory_cluster import MemoryNode

LISTENS_SECONDS = (0.0, 2.0, 1.0)
"""The delays from a task's start until its process responds. Tasks use them in rotation."""
QUIET_SECONDS = 3 * RECONCILER_INTERVAL_SECONDS + 120
"""How long a run continues after the last fault, before the final checks."""
LOSSES = ("task", "reused", "two", "all", "allReused")
KINDS = (*LOSSES, "keep", "recover", "noEvents", "outage:dynamodb", "outage:nodes")
RECOVERED = read("all@100 recover@200", KINDS)
"""A total loss and its recovery."""


@dataclass(eq=False)
class Process:
    """A task's server process, as the bootstrap port reports it. ``token`` identifies the cluster
    whose data it holds, and is empty until it has joined one."""

    task: Task
    id: str
    listens_at: float
    token: str = ""
    fresh: bool = True


@dataclass
class Table:
    """A DynamoDB table with one item. An eventually consistent read gets the previous version."""

    items: list[dict] = field(default_factory=list)

    def get_item(self, ConsistentRead=False, **_):
        versions = self.items if ConsistentRead else self.items[:-1]
        return {"Item": versions[-1]} if versions else {}

    def put_item(self, Item, ConditionExpression="", ExpressionAttributeValues=None, **_):
        stored = self.items[-1] if self.items else {}
        conditions = {
            "": True,
            "attribute_not_exists(id)": not stored,
            "version = :before": {":before": stored.get("version")} == ExpressionAttributeValues,
        }
        if not conditions[ConditionExpression]:
            raise make_client_error("ConditionalCheckFailedException")
        self.items.append(Item)
        return {}


class BootstrapWorld(World):
    """A simulation whose tasks start without a cluster.

    ``tokens``: the token of every cluster that a node has started.
    ``formed``: when each cluster first had a quorum, by token.
    ``agreed``: the confirmation keys of the recovery plans that operators confirmed.
    ``recoveries``: the result of each confirmed recovery.
    """

    def __init__(self, schedule: Schedule = (), size=3, *, tasks_first=True, **policy):
        """``tasks_first``: the tasks run before the functions exist, as with CodeDeploy."""
        super().__init__(schedule, size, engine=CODEDEPLOY)
        rules = replace(self.settings.policy, **policy)
        self.settings = replace(self.settings, bootstrap_port=2381, policy=rules)
        self.hub.looks = lambda: None
        self.table = Table()

        def route(operation, other_table):
            def call(TableName, **request):
                is_bootstrap = TableName.endswith("-bootstrap")
                return (getattr(self.table, operation) if is_bootstrap else other_table)(**request)

            return call

        others = self.aws.operations["dynamodb"]
        self.aws.operations["dynamodb"] = {name: route(name, call) for name, call in others.items()}
        self.aws.operations["nodes"] = {"get_member": self._member, "bootstrap": self._bootstrap}
        self.processes: dict[Task, Process] = {}
        self.tokens: list[str] = []
        self.agreed: set[str] = set()
        self.formed: dict[str, float] = {}
        self.events = True
        self.recoveries: list[Recovered] = []
        self._forget_cluster()
        self.service.boot = self._boot
        if tasks_first:
            for task in self.service.tasks:
                self._start_process(task)
        else:
            self.service.primary.tasks.clear()
            self.service.sweep()

    # The tasks.

    def _forget_cluster(self):
        for node in self.cluster.nodes.values():
            node.up = False
        self.cluster.leader = None
        self.cluster.log.append({})

    def _start_process(self, task):
        number = len(self.processes)
        listens = self.hub.now + LISTENS_SECONDS[number % len(LISTENS_SECONDS)]
        self.processes[task] = Process(task, f"process-{number}", listens)

    def _task_changed(self, task, status):
        if status == "RUNNING":
            self._start_process(task)
        if self.events:
            super()._task_changed(task, status)

    def _at(self, address):
        """Return the process that is listening at this address, if any."""
        running = (task for task in self.service.tasks if task.running and task.address == address)
        process = self.processes.get(next(running, None))
        return process if process and process.listens_at <= self.hub.now else None

    def _boot(self, address):
        """A task joins only as a learner that has never run, and not as a bootstrap node."""
        node, process = self.cluster.at(address), self._at(address)
        if node is None or node.up or node.applied:
            return
        if self.cluster.config()[node.raft_id] is not RaftRole.LEARNER:
            return
        if process is not None:
            process.token, process.fresh = self.tokens[-1], False
            node.up, node.since = True, self.cluster.now
        elif any(task.address == address for task in self.service.tasks):
            self.hub.after(1, functools.partial(self._boot, address))

    def _member(self, address):
        if (process := self._at(address)) is None:
            return None
        process.fresh &= not self.cluster.leads()
        answer = {"node": process.id, "data": bool(process.token), "fresh": process.fresh}
        return JsonResponse(200, answer)

    def _bootstrap(self, address, cluster, nodes):
        if (process := self._at(address)) is None:
            return None
        is_listed = {"address": address, "node": process.id} in nodes
        if not is_listed or process.token not in ("", cluster):
            return JsonResponse(409, {"error": "not a bootstrap node"})
        if not process.token:
            process.token, process.fresh = cluster, False
            self._start_member(address, cluster, [node["address"] for node in nodes])
        return JsonResponse(202, {})

    def _start_member(self, address, token, addresses):
        cluster = self.cluster
        if token not in self.tokens:
            self._new_cluster(token, addresses)
        if token == self.tokens[-1] and (node := cluster.at(address)):
            node.up, node.since = True, cluster.now
            node.applied = node.applied or self._first_entry
            if cluster.has_quorum():
                self.formed.setdefault(token, self.hub.now)

    def _new_cluster(self, token, addresses):
        cluster = self.cluster
        if self.tokens and any(node.up for node in cluster.nodes.values()):
            self.watcher.say("two", f"{token} began while a member of {self.tokens[-1]} ran")
        self.tokens.append(token)
        if len(self.tokens) > 1 + len(self.agreed):
            self.watcher.say("second", f"a second cluster, and nobody agreed to it: {self.tokens}")
        self._forget_cluster()
        ids = [str(len(cluster.nodes) + number) for number in range(1, len(addresses) + 1)]
        cluster.nodes |= {
            raft_id: MemoryNode(address, raft_id)
            for raft_id, address in zip(ids, addresses, strict=True)
        }
        cluster.log.append(dict.fromkeys(ids, RaftRole.VOTER))
        self._first_entry = len(cluster.log)

    def _post(self, address, port, path, body, seconds, security=None):
        """Replace the HTTP request that the real control port adapter makes."""
        operation = "get_member" if path == "/member" else "bootstrap"
        try:
            answer = self.calls.make("nodes", operation, {"address": address, **body})
        except (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError) as error:
            raise NoReply(str(error)) from None
        if answer is None:
            raise NotSent("connection refused")
        return answer or JsonResponse(200, {})

    # Faults, and running a schedule.

    def _do(self, fault):
        tasks = self.service.tasks
        if fault.kind in LOSSES:
            rotated = [tasks[(fault.which + step) % len(tasks)] for step in range(len(tasks))]
            for task in rotated[: {"task": 1, "reused": 1, "two": 2}.get(fault.kind)]:
                self.service.end(task, LOST, again=fault.kind in ("reused", "allReused"))
        elif fault.kind == "recover":
            self.hub.spawn(self._recover)
        elif fault.kind == "keep":
            self.functions.start("Keep", {})
        else:
            assert fault.kind == "noEvents", fault
            self.events = False

    def call_recover(self, event):
        """Invoke the ``Recover`` function as the command does. Call this from a simulated
        process."""
        if "way" in event:
            self.agreed.add(event["way"])
        return self.functions.call("Recover", event)

    def _recover(self):
        with contextlib.suppress(FunctionError):  # the operator reads the error
            if key := from_json(Recovered, self.call_recover({})).plan.confirmation_key:
                self.recoveries.append(from_json(Recovered, self.call_recover({"way": key})))

    def run(self) -> tuple[str, ...]:
        """Run the schedule, and return a description of each invariant violation."""
        adapter = "quorumshift.adapters.bootstrap_port"
        with (
            self._wired(),
            mock.patch(f"{adapter}.post", self._post),
            mock.patch(f"{adapter}.in_parallel", lambda call, items: list(map(call, items))),
        ):
            for fault in self._timed:
                if not fault.api:
                    self.hub.after(fault.at, functools.partial(self._do, fault))
            self.hub.after(0, self._keep)  # a new schedule fires at once
            last = max((timed.at + timed.seconds for timed in self._timed), default=0)
            self.hub.run(lambda: False, last + QUIET_SECONDS)
            self._judge()
            self.hub.close()
        return tuple(self.watcher.wrong.values())

    def _step(self, operation, whom, do, sent=0):
        done = do()
        if operation == "admit":
            self.hub.after(1, functools.partial(self._boot, whom))
        return done

    def _judge(self):
        report, cluster, messages = self.watcher.say, self.cluster, self.aws.messages
        lost = any(fault.kind in LOSSES for fault in self.schedule)
        formed_at = min(self.formed.values(), default=self.hub.now)
        if any(at < formed_at and "lost its quorum" in subject for at, subject, _ in messages):
            report("early", "a lost quorum was reported before there was one")
        if not cluster.leads():
            if not lost:
                report("none", "no task was lost, and there is no cluster")
            if not any("quorumshift recover" in text for _, _, text in messages):
                report("untold", "there is no cluster, and nobody was told of `recover`")
            return
        if not self.settings.policy.reconcile:
            return
        voters = {node.address for node in cluster.voters() if node.up}
        wanted = self.settings.policy.wanted_voters(self.size) or self.size
        locked = {task.address for task in self.service.tasks if task.locked(self.hub.now)}
        if not len(voters) == len(cluster.config()) == wanted or not voters <= locked:
            report("votes", f"{wanted} locked voters are wanted: {voters=}, {locked=}")


def of_calls(base: Schedule = (), since=0.0, seconds=15.0, **options) -> Iterator[Schedule]:
    """Yield ``base`` plus one call fault, for every fault of every call that is made in the
    ``seconds`` after ``since``."""
    world = BootstrapWorld(base, **options)
    world.run()
    for call, kind in itertools.product(world.calls.made, CALLS):
        # DynamoDB's consistent read is never stale; ``Table`` has the other kind.
        possible = strikes(kind, call) and (kind, call.api) != ("stale", "dynamodb")
        if possible and since <= call.at - BEGAN < since + seconds:
            yield (*base, Fault(kind, call.number))


def of_losses(base: Schedule = (), since=0.0, seconds=15.0, **options) -> Iterator[Schedule]:
    """Yield ``base`` plus one task loss, just before each DynamoDB or bootstrap port call that is
    made in the ``seconds`` after ``since``."""
    world = BootstrapWorld(base, **options)
    world.run()
    times = [call.at - BEGAN for call in world.calls.made if call.api in ("dynamodb", "nodes")]
    for at, kind, which in itertools.product(times, LOSSES, range(world.size)):
        if since <= at < since + seconds and not (which and kind.startswith("all")):
            yield (*base, Fault(kind, round(at + 0.01, 2), which=which))


def of_races() -> Iterator[Schedule]:
    """Yield schedules that delay a write of the bootstrap record, while a second function runs and
    tasks are lost."""
    world = BootstrapWorld()
    world.run()
    writes = [call for call in world.calls.made if call.operation == "put_item"]
    for call, kind in itertools.product(writes, LOSSES):
        at = round(call.at - BEGAN, 2)
        yield Fault("slow", call.number), Fault("keep", at + 1), Fault(kind, at + 10)


def seeded(seed: int) -> tuple[Schedule, dict]:
    """Return random faults for a bootstrap and a recovery, and options for ``BootstrapWorld``."""
    rng = random.Random(seed)
    options = {"size": rng.choice((3, 3, 5)), "tasks_first": rng.random() < 0.5}
    faults = []
    for _ in range(rng.randint(2, 5)):
        at = round(rng.choice((0, 0, 8, 100, 210)) + rng.uniform(0, 5), 2)
        api = rng.choice(("dynamodb", "nodes", "ecs", "raft", "lambda", "sns"))
        faults += rng.choice(
            (
                [Fault(rng.choice(LOSSES), at, which=rng.randrange(3))],
                [Fault(rng.choice(("keep", "noEvents")), at)],
                [Fault(f"outage:{api}", at, rng.choice((1, 30, 700)))],
                [Fault(rng.choice(("slow", "lost", "twice", "killed")), rng.randrange(150))],
                [Fault("recover", 200), Fault("recover", 200 + at % 20)],
            )
        )
    return tuple(faults), options


def wrong(schedules, **options) -> list[str]:
    """Run the schedules, and return a line for each one that violates an invariant."""
    results = ((schedule, BootstrapWorld(schedule, **options).run()) for schedule in schedules)
    return [
        f"{tell(schedule)} {options}: {'; '.join(violations)}"
        for schedule, violations in results
        if violations
    ]


if __name__ == "__main__":
    ran = BootstrapWorld(read(" ".join(sys.argv[1:]), KINDS))
    print(*ran.run() or ["nothing wrong"], f"formed: {ran.formed}", *ran.aws.messages, sep="\n")
