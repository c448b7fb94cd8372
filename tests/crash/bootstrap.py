"""The crash matrix of the bootstrap: a service that begins without a Raft cluster.

Besides the faults of calls and the outages (``dynamodb``, and ``nodes`` for the bootstrap port), a
schedule may have these events:

``task``, ``reused``: task number ``#which`` is lost; and its replacement gets its address.
``two``, ``all``, ``allReused``: two tasks are lost; all; all, and their addresses are used again.
``keep``: the periodic reconciler runs once more.
``recover``: an operator runs ``quorumshift recover``, and agrees to what it offers.
``noEvents``: ECS's events are lost from then on.

    python -m tests.crash.bootstrap 'all@20 recover@200'
"""

from __future__ import annotations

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
from quorumshift.domain.recovery.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.domain.recovery.quorum_recovery import Recovered
from quorumshift.domain.serialization import from_json
from quorumshift_rehearsal import CODEDEPLOY
from tests.adapters.aws.api import refusal
from tests.crash.faults import CALLS, Fault, Schedule, read, tell
from tests.crash.functions import FunctionError
from tests.crash.recording import strikes
from tests.crash.service import LOST, Task
from tests.crash.world import BEGAN, World
from tests.servers.memory_cluster import MemoryNode

LISTENS_SECONDS = (0.0, 2.0, 1.0)
"""From a task's start until its process answers, in turn."""
QUIET_SECONDS = 3 * RECONCILER_INTERVAL_SECONDS + 120
"""After the last fault, until a run is judged."""
LOSSES = ("task", "reused", "two", "all", "allReused")
KINDS = (*LOSSES, "keep", "recover", "noEvents", "outage:dynamodb", "outage:nodes")
RECOVERED = read("all@100 recover@200", KINDS)
"""A total loss and its recovery."""


@dataclass(eq=False)
class Process:
    """The process of one task, which keeps the contract of the bootstrap port."""

    task: Task
    id: str
    listens_at: float
    token: str = ""
    fresh: bool = True


@dataclass
class Table:
    """DynamoDB with one item. A read that is not consistent gets the item before."""

    items: list[dict] = field(default_factory=list)

    def get_item(self, ConsistentRead=False, **_):
        known = self.items if ConsistentRead else self.items[:-1]
        return {"Item": known[-1]} if known else {}

    def put_item(self, Item, ConditionExpression="", ExpressionAttributeValues=None, **_):
        stored = self.items[-1] if self.items else {}
        holds = {
            "": True,
            "attribute_not_exists(id)": not stored,
            "version = :before": {":before": stored.get("version")} == ExpressionAttributeValues,
        }
        if not holds[ConditionExpression]:
            raise refusal("ConditionalCheckFailedException")
        self.items.append(Item)
        return {}


class BootstrapWorld(World):
    """``tokens``: of all clusters that a node has started. ``agreed``: what operators agreed to.
    ``formed``: when a quorum of a cluster's nodes first ran. ``recoveries``: what came of each
    agreement."""

    def __init__(self, schedule: Schedule = (), size=3, *, tasks_first=True, **policy):
        """``tasks_first``: the tasks run before the functions exist, as with CodeDeploy."""
        super().__init__(schedule, size, engine=CODEDEPLOY)
        rules = replace(self.settings.policy, **policy)
        self.settings = replace(self.settings, bootstrap_port=2381, policy=rules)
        self.hub.looks = lambda: None
        self.table = Table()
        self.aws.operations["dynamodb"] = {
            "get_item": self.table.get_item,
            "put_item": self.table.put_item,
        }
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
        named = {"address": address, "node": process.id} in nodes
        if not named or process.token not in ("", cluster):
            return JsonResponse(409, {"error": "not a bootstrap node"})
        if not process.token:
            process.token, process.fresh = cluster, False
            self._start_member(address, cluster, [one["address"] for one in nodes])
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
        if self.tokens and any(one.up for one in cluster.nodes.values()):
            self.watcher.say("two", f"{token} began while a member of {self.tokens[-1]} ran")
        self.tokens.append(token)
        if len(self.tokens) > 1 + len(self.agreed):
            self.watcher.say("second", f"a second cluster, and nobody agreed to it: {self.tokens}")
        self._forget_cluster()
        ids = [str(len(cluster.nodes) + number) for number in range(1, len(addresses) + 1)]
        cluster.nodes |= {one: MemoryNode(at, one) for one, at in zip(ids, addresses, strict=True)}
        cluster.log.append(dict.fromkeys(ids, RaftRole.VOTER))
        self._first_entry = len(cluster.log)

    def _post(self, address, port, path, body, seconds):
        """Stands for ``json_http.post``, under the real adapter."""
        operation = "get_member" if path == "/member" else "bootstrap"
        try:
            answer = self.calls.make("nodes", operation, {"address": address, **body})
        except (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError) as error:
            raise NoReply(str(error)) from None
        if answer is None:
            raise NotSent("connection refused")
        return answer or JsonResponse(200, {})

    # What happens.

    def _do(self, fault):
        tasks = self.service.tasks
        if fault.kind in LOSSES:
            turned = [tasks[(fault.which + step) % len(tasks)] for step in range(len(tasks))]
            for task in turned[: {"task": 1, "reused": 1, "two": 2}.get(fault.kind)]:
                self.service.end(task, LOST, again=fault.kind in ("reused", "allReused"))
        elif fault.kind == "recover":
            self.hub.spawn(self._recover)
        elif fault.kind == "keep":
            self.functions.start("Keep", {})
        else:
            assert fault.kind == "noEvents", fault
            self.events = False

    def call_recover(self, event):
        """Call the function as the command does. Only from within a process."""
        if "way" in event:
            self.agreed.add(event["way"])
        return self.functions.call("Recover", event)

    def _recover(self):
        with contextlib.suppress(FunctionError):  # the operator reads the error
            if way := from_json(Recovered, self.call_recover({})).plan.confirmation_key:
                self.recoveries.append(from_json(Recovered, self.call_recover({"way": way})))

    def run(self) -> tuple[str, ...]:
        """Everything; returns what was wrong, a sentence each."""
        adapter = "quorumshift.adapters.control_port"
        with (
            self._wired(),
            mock.patch(f"{adapter}.post", self._post),
            mock.patch(f"{adapter}.in_parallel", lambda call, each: list(map(call, each))),
        ):
            for fault in self._timed:
                if not fault.api:
                    self.hub.after(fault.at, functools.partial(self._do, fault))
            self.hub.after(0, self._keep)  # a new schedule fires at once
            last = max((one.at + one.seconds for one in self._timed), default=0)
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
        say, cluster, messages = self.watcher.say, self.cluster, self.aws.messages
        lost = any(one.kind in LOSSES for one in self.schedule)
        first = min(self.formed.values(), default=self.hub.now)
        if any(at < first and "lost its quorum" in subject for at, subject, _ in messages):
            say("early", "a lost quorum was reported before there was one")
        if not cluster.leads():
            if not lost:
                say("none", "no task was lost, and there is no cluster")
            if not any("quorumshift recover" in text for _, _, text in messages):
                say("untold", "there is no cluster, and nobody was told of `recover`")
            return
        if not self.settings.policy.reconcile:
            return
        voters = {one.address for one in cluster.voters() if one.up}
        wanted = self.settings.policy.wanted_voters(self.size) or self.size
        locked = {task.address for task in self.service.tasks if task.locked(self.hub.now)}
        if not len(voters) == len(cluster.config()) == wanted or not voters <= locked:
            say("votes", f"{wanted} locked voters are wanted: {voters=}, {locked=}")


def of_calls(base: Schedule = (), since=0.0, seconds=15.0, **options) -> Iterator[Schedule]:
    """Each fault of each call that is made in so many seconds of the run with ``base``."""
    world = BootstrapWorld(base, **options)
    world.run()
    for call, kind in itertools.product(world.calls.made, CALLS):
        # DynamoDB's consistent read is never stale; ``Table`` has the other kind.
        possible = strikes(kind, call) and (kind, call.api) != ("stale", "dynamodb")
        if possible and since <= call.at - BEGAN < since + seconds:
            yield (*base, Fault(kind, call.number))


def of_losses(base: Schedule = (), since=0.0, seconds=15.0, **options) -> Iterator[Schedule]:
    """Each loss just before each call of the table or the bootstrap port in that time."""
    world = BootstrapWorld(base, **options)
    world.run()
    times = [one.at - BEGAN for one in world.calls.made if one.api in ("dynamodb", "nodes")]
    for at, kind, which in itertools.product(times, LOSSES, range(world.size)):
        if since <= at < since + seconds and not (which and kind.startswith("all")):
            yield (*base, Fault(kind, round(at + 0.01, 2), which=which))


def of_races() -> Iterator[Schedule]:
    """Each write of the record is late. Meanwhile a second function runs, and tasks are lost."""
    world = BootstrapWorld()
    world.run()
    writes = [one for one in world.calls.made if one.operation == "put_item"]
    for call, kind in itertools.product(writes, LOSSES):
        at = round(call.at - BEGAN, 2)
        yield Fault("slow", call.number), Fault("keep", at + 1), Fault(kind, at + 10)


def seeded(seed: int) -> tuple[Schedule, dict]:
    """Several faults within the bootstrap and a recovery, and the options of the world."""
    dice = random.Random(seed)
    options = {"size": dice.choice((3, 3, 5)), "tasks_first": dice.random() < 0.5}
    faults = []
    for _ in range(dice.randint(2, 5)):
        at = round(dice.choice((0, 0, 8, 100, 210)) + dice.uniform(0, 5), 2)
        api = dice.choice(("dynamodb", "nodes", "ecs", "raft", "lambda", "sns"))
        faults += dice.choice(
            (
                [Fault(dice.choice(LOSSES), at, which=dice.randrange(3))],
                [Fault(dice.choice(("keep", "noEvents")), at)],
                [Fault(f"outage:{api}", at, dice.choice((1, 30, 700)))],
                [Fault(dice.choice(("slow", "lost", "twice", "killed")), dice.randrange(150))],
                [Fault("recover", 200), Fault("recover", 200 + at % 20)],
            )
        )
    return tuple(faults), options


def wrong(schedules, **options) -> list[str]:
    """What was wrong in each run, after its schedule."""
    found = ((one, BootstrapWorld(one, **options).run()) for one in schedules)
    return [f"{tell(one)} {options}: {'; '.join(said)}" for one, said in found if said]


if __name__ == "__main__":
    ran = BootstrapWorld(read(" ".join(sys.argv[1:]), KINDS))
    print(*ran.run() or ["nothing wrong"], f"formed: {ran.formed}", *ran.aws.messages, sep="\n")
