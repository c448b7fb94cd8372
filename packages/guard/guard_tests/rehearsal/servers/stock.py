"""Runs several rolling deployments of an unmodified server in one rehearsal, and prints JSON
results.

Usage: ``python -m guard_tests.rehearsal.servers.stock SERVER SHAPE [SCENARIO ...]``
"""

import contextlib
import json
import sys
from dataclasses import replace

from awsstage.core.quick import import_moto
from quorumshift.config.keys import STATIC
from quorumshift.config.settings import Settings
from quorumshift.domain.errors import Transient
from quorumshift.wiring import Wiring
from quorumshift_rehearsal.faults.table import Action, parse_fault
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.rolling.deploying import ExternalDeployment, GuardedDeployment
from quorumshift_rehearsal.rolling.faults import RollingInjector
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import SAMPLES
from quorumshift_rehearsal.views.live import live_view
from quorumshift_rehearsal.waiting import wait_for

SCENARIOS = {
    "bad": ("exit", None, "ours"),
    "stopped": ("normal", "stop", "ours"),
    "leader": ("normal", "kill-blue-leader", "ours"),
    "second-failure": ("normal", "kill-blue-leader@lock-1", "ours"),
    "good": ("normal", None, "outside"),
}
"""Maps a scenario to the new image's behaviour, the fault, and who deploys (``ours`` is
quorumshift, and ``outside`` is another tool).

With ``second-failure`` the leader dies before a restarted node votes again, so its cluster has five
nodes.
"""
DEFAULT_SCENARIOS = ("bad", "stopped", "leader", "good")
LONGEST_SECONDS = 420


class _Injector(RollingInjector):
    """Drains the leader before killing it, if its disk has the only copy of some data. Otherwise
    nothing could save that data, and the deployment would end with ``DataLost``."""

    def _do(self, action, moment, step):
        if action is Action.KILL_BLUE_LEADER and self._configuration.membership != STATIC:
            settings = Settings.unprovisioned(self._configuration)
            raft = Wiring(settings, lambda name, *_: self._world.client(name)).raft
            drains = hasattr(raft, "drain")
            wait_for(self._world, lambda: not drains or self._has_drained(raft), "a drain", 60)
        super()._do(action, moment, step)

    def _has_drained(self, raft):
        tasks = [task.address for task in self._ecs.tasks() if task.wanted]
        view = raft.observe(tasks)
        report = view.reports.get(self._victims.blue_leader())
        if report and report.sole_copies:
            with contextlib.suppress(Transient):
                raft.drain(report.raft_id, tasks)
        return report and not report.sole_copies and not view.incomplete


def run_scenarios(server, shape, acts):
    sample = SAMPLES[server]
    nodes = 5 if "second-failure" in acts else 3
    options = Options(nodes, 20, 50, sample.speed, None, sample.file(), shape=shape)
    with Rehearsal(options) as rehearsal, live_view(rehearsal, sys.stderr):
        rehearsal.result = "keep the logs"
        print("logs:", rehearsal.world.directory, file=sys.stderr)
        rehearsal.bring_up()
        results = {name: run_deployment(rehearsal, name, *SCENARIOS[name]) for name in acts}
        load = rehearsal.load.finish(quorum=rehearsal.observer.snapshot().has_quorum)
        observed = rehearsal.observer.finish()
    return {
        "program": str(rehearsal.program),
        "acts": results,
        "acknowledged": load.acknowledged,
        "lost": load.lost + load.unreadable,
        "failed": load.failed,
        "quorumLost": observed.quorum_lost_seconds,
        "longestElection": observed.longest_gap_seconds,
    }


def run_deployment(rehearsal, name, behaviour, fault, deployer):
    """Push and deploy an image. In the result, ``runs`` says which image runs afterwards: ``new``,
    ``old`` or ``both``."""
    now, world = rehearsal.running, rehearsal.world
    repository = now.configuration.names.repository
    before, began = set(read_instances(world.directory).values()), world.events.now()
    new = rehearsal.program.push(world, repository, name, f"2-{name}", behaviour).partition("@")[2]
    joins = rehearsal.program.server.joins_itself and not rehearsal.options.per_node
    if joins and fault == "kill-blue-leader":  # by the first lock, the new node leads
        fault += "@before"
    now = replace(now, request={"image": f"{repository}:{name}"})
    deploying = GuardedDeployment(now) if deployer == "ours" else ExternalDeployment(now, name)
    injector = _Injector(
        world,
        now.configuration,
        now.ecs,
        now.observer,
        now.aws,
        lambda: rehearsal.options.write_effective_config(world.directory),
    )
    with injector.during(fault and parse_fault(fault)):
        deploying.start()
        wait_for(world, lambda: deploying.ended() or injector.failed, name, LONGEST_SECONDS)
    outcome, cause = deploying.outcome()
    wait_for(world, rehearsal.is_guarded, "a lock for each voter", 60)

    def have_exited():  # ECS no longer counts a task that has got SIGTERM
        return read_instances(world.directory).keys() <= {
            task.address for task in now.ecs.tasks() if task.wanted
        }

    wait_for(world, have_exited, "the end of the stopped tasks", 60)
    digests = set(read_instances(world.directory).values())
    return {
        "outcome": outcome.value,
        "cause": cause,
        "runs": "new" if digests == {new} else "old" if digests == before else "both",
        "seconds": round(world.events.now() - began, 1),
    }


if __name__ == "__main__":
    import_moto()
    server, shape, *acts = sys.argv[1:]
    print(json.dumps(run_scenarios(server, shape, acts or DEFAULT_SCENARIOS), indent=1))
