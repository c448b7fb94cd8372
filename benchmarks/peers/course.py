"""Three deployments in real time: one succeeds, one is stopped, one meets an alarm."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from awsstage.core.world import REGION, Event
from benchmarks.page import ROOT
from benchmarks.peers.door import Door
from benchmarks.peers.report import Measured, Reaction
from benchmarks.peers.tools import BIN, Tool, followers, our_action
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift_rehearsal import ECS
from quorumshift_rehearsal.faults.engines import engine_of
from quorumshift_rehearsal.faults.interruptions import Interruptions
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import ETCD
from quorumshift_rehearsal.waiting import wait_for
from tests.rehearsal.quick import quick

COPIES, APART_SECONDS = 5, 6.0
"""So the polls of the copies are spread evenly over a pause of 10, 15 or 30 seconds."""
_LONGEST_SECONDS = 300.0


class Job:
    """One copy of a tool. ``key``: its access key id. ``ended``: in epoch seconds."""

    def __init__(self, tool: Tool, key: str, endpoint: str, folder: Path) -> None:
        self.tool, self.key, self.log = tool, key, folder / f"{key}.log"
        self.ended: float | None = None
        environment = {
            "PATH": f"{BIN}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(folder),
            "AWS_ENDPOINT_URL": endpoint,
            **dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), REGION),
            **dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), key),
            **tool.environment,
        }
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                tool.command,
                cwd=ROOT,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        self.waiter = threading.Thread(target=self._wait, daemon=True)
        self.waiter.start()

    def _wait(self) -> None:
        self.process.wait()
        self.ended = time.time()

    def cancel(self) -> None:
        """As GitHub's runner does it."""
        for how, seconds in ((signal.SIGINT, 7.5), (signal.SIGTERM, 2.5), (signal.SIGKILL, 5)):
            self.process.send_signal(how)
            self.waiter.join(seconds)


class Course:
    """On a stage that is up. ``exits``: ends the jobs."""

    def __init__(self, rehearsal: Rehearsal, door: Door, exits: contextlib.ExitStack) -> None:
        assert rehearsal.observer is not None
        self._world, self._observer = rehearsal.world, rehearsal.observer
        self._configuration, self._file = rehearsal.configuration, rehearsal.options.configuration
        self._names, self._name = self._configuration.names, self._configuration.deployment.engine
        self._engine = engine_of(self._world, self._configuration)
        self._people = Interruptions(self._world, self._names, self._engine)
        self._calls, self._door, self._exits = rehearsal.aws.calls, door, exits
        self._started = 0
        self._followed: list[tuple[Job, float, list[Reaction]]] = []
        self._found = Measured(self._name)

    def succeeds(self) -> None:
        """Copies of each tool follow it. One more of each is cancelled on the way."""
        before = self._calls.count()
        first, tools = self._begin("succeeds")
        began, jobs = time.time(), [first]
        cancelled = [self._start(tool) for tool in (first.tool, *tools)]
        for _ in range(COPIES):
            time.sleep(APART_SECONDS)
            jobs += [self._start(tool) for tool in tools]
        for job in cancelled:
            if job.ended is None and job.key in self._door.keys:
                job.cancel()
                stopped = self._engine.is_stopped(self._door.deployment)
                self._found.cancelled[job.tool.name] = "is stopped" if stopped else "goes on"
        self._found.lasted.append(self._end(jobs, self._found.succeeded, 0) - began)
        self._found.function_calls.append(self._calls.count() - before)

    def is_stopped(self) -> None:
        """At the worst moment: green has all users and all votes, and the handover has ended."""
        blue = self._members()
        first, _ = self._begin("is stopped")
        self._wait(lambda: bool(now := self._members()) and not now.keys() & blue, "green's votes")
        self._wait(lambda: not self._people.running(self._names.handover), "the handover's end")
        time.sleep(APART_SECONDS)  # the operator comes a little later
        began = time.monotonic()
        self._people.stop()
        self._wait(lambda: self._green() == 0 and self._members() == blue, "users and votes")
        self._found.stop_to_home.append(time.monotonic() - began)
        self._end([first], [], 3)

    def meets_an_alarm(self) -> None:
        """As soon as green has the users. One copy of each tool follows it."""
        first, tools = self._begin("meets an alarm")
        jobs = [first, *map(self._start, tools)]
        self._wait(lambda: self._green() == 100, "green to have the users")
        began = self._world.events.now()
        self._people.fire_alarm()
        self._wait(lambda: self._green() == 0, "blue to have the users")
        moves = self._moves()
        back = next(one.at for one in moves if one.at > began and one.data["green"] == 0)
        self._found.alarm_to_blue.append(back - began)
        self._end(jobs, self._found.rolled_back, 3)
        self._world.client("cloudwatch").set_alarm_state(
            AlarmName=self._engine.alarm(), StateValue="OK", StateReason="It is over."
        )

    def finish(self) -> Measured:
        """Wait for the last tools."""
        for job, end, reactions in self._followed:
            job.waiter.join(max(0.0, end + job.tool.within - time.time()))
            delay = None if job.ended is None else job.ended - end
            code, calls = job.process.returncode, self._door.keys.count(job.key)
            reactions.append(Reaction(job.tool.name, delay, code, calls))
            if code:
                last = job.log.read_text().strip().rpartition("\n")[2]
                self._say(f"{job.tool.name} ended with {code}: {last[:200]}")
        return self._found

    def _begin(self, what: str) -> tuple[Job, list[Tool]]:
        self._say(f"a deployment that {what}")
        known = self._engine.known()
        first = self._start(our_action(self._configuration, str(len(known))))
        self._wait(lambda: self._engine.known() != known, "the deployment")
        self._door.deployment = self._engine.newest()
        return first, followers(self._configuration, self._file, self._door.deployment)

    def _start(self, tool: Tool) -> Job:
        self._started += 1
        job = Job(tool, f"{self._name}{self._started}", self._door.url, self._file.parent)
        self._exits.callback(job.process.kill)
        return job

    def _end(self, jobs: list[Job], reactions: list[Reaction], code: int) -> float:
        """When the deployment ended, as its engine says. ``code``: how the first job must end."""
        # With ECS the AWS CLI watches the service, so it would see the next deployment too.
        for job in jobs if self._name == ECS else jobs[:1]:
            job.waiter.join(_LONGEST_SECONDS)
        if jobs[0].process.returncode != code:
            raise RuntimeError(f"expected exit code {code}:\n{jobs[0].log.read_text()[-3000:]}")
        which = self._door.deployment
        if self._name == ECS:
            told = self._world.client("ecs").describe_service_deployments(
                serviceDeploymentArns=[which]
            )
            end = told["serviceDeployments"][0]["finishedAt"].timestamp()
        else:
            told = self._world.client("codedeploy").get_deployment(deploymentId=which)
            end = told["deploymentInfo"]["completeTime"].timestamp()
        self._followed += [(job, end, reactions) for job in jobs]
        return float(end)

    def _members(self) -> dict[str, RaftRole]:
        seen = self._observer.snapshot().members
        return {
            one.address: one.standing for one in seen if one.standing is not RaftRole.NON_MEMBER
        }

    def _moves(self) -> list[Event]:
        """The engine's. The load balancer reports by target groups, which swap their roles."""
        told = self._world.events.all("traffic")
        return [one for one in told if {"deployment", "green"} <= one.data.keys()]

    def _green(self) -> float:
        return float(self._moves()[-1].data["green"])

    def _wait(self, holds: Callable[[], bool], what: str) -> None:
        wait_for(self._world, holds, what, _LONGEST_SECONDS)

    def _say(self, text: str) -> None:
        print(f"{self._world.events.now():7.1f} s  {self._name}: {text}", file=sys.stderr)


def run(engine: str, runs: int, folder: Path) -> Measured:
    """Bring a stage up, and go through the course so many times."""
    signal.signal(signal.SIGINT, signal.default_int_handler)  # if ignored, the jobs inherit that
    changed = {
        "poll_seconds = 30": f'engine = "{engine}"',  # and the product's own pace
        "[load_balancer]": "[load_balancer]\nhealth_interval_seconds = 5\n"
        "health_timeout_seconds = 4\nderegistration_delay_seconds = 5",
    }
    if engine == ECS:  # blue stays for a minute after the votes have moved, as with CodeDeploy
        changed["termination_wait_minutes = 5"] = "termination_wait_minutes = 0\nbake_minutes = 1"
    file = quick(ETCD, folder, changed)
    options = Options(nodes=3, rate=10, writes=50, speed=1, fault=None, configuration=file)
    with Rehearsal(options) as rehearsal, contextlib.ExitStack() as exits:
        rehearsal.bring_up()
        door = exits.enter_context(Door(rehearsal.world.endpoint))
        threading.Thread(target=door.serve_forever, daemon=True).start()
        exits.callback(door.shutdown)
        course = Course(rehearsal, door, exits)
        for _ in range(runs):
            course.succeeds()
            course.is_stopped()
            course.meets_an_alarm()
        return course.finish()
