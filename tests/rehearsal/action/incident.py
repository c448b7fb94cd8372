"""Blue/green rehearsals that the GitHub action starts, with real etcd under load.

Run ``python -m tests.rehearsal.action.incident SCENARIO ENGINE FOLDER``. It prints the result as
JSON. Each scenario needs its own process, because a process can hold only one embedded AWS.
"""

import os
import signal
import sys
from dataclasses import replace
from pathlib import Path

from quorumshift.config import load
from quorumshift_rehearsal.deploying.execution import Execution, machine_arn
from quorumshift_rehearsal.deploying.modes import QUORUMSHIFT
from quorumshift_rehearsal.faults.damage import find_etcd_processes
from quorumshift_rehearsal.faults.victims import Victims
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.prerequisites import COMMIT, _add_alarm
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import ETCD
from quorumshift_rehearsal.views.outcome import as_json
from tests.cli.action.push_inputs import compute_push_inputs
from tests.rehearsal.action.action_runner import ROOT, Runner
from tests.rehearsal.quick_config import write_quick_config

SPEED = 60
FIRING, OTHER = "orders-errors", "orders-latency"
STEP = """
[[checks]]
name = "migrate"
when = "pre-deploy"
function = "orders-migrate"
seconds = 60
"""
MIGRATION = """
import json

import botocore.session


def handler(event, context):
    ecs = botocore.session.get_session().create_client("ecs")
    tasks = ecs.list_tasks(cluster={cluster!r})["taskArns"]
    service = ecs.describe_services(cluster={cluster!r}, services=[event["service"]])["services"][0]
    versions = service.get("taskSets") or service["deployments"]
    with open({log!r}, "a") as log:
        print(json.dumps(dict(event, tasks=len(tasks), versions=len(versions))), file=log)
    return dict(ok=True, reason="applied 1 migration")
"""


class StartedByAction(Execution):
    """An execution that the action's own step starts and follows."""

    def __init__(self, now, runner, inputs):
        super().__init__(now.world, now.configuration.names, {})
        self._runner, self._inputs = runner, inputs

    def start(self):
        self._step = self._runner.start(machine_arn(self._names.deploy), **self._inputs)

    def ended(self):
        if self._step.poll() is None:
            return False
        (self._runner.folder / "exit-code").write_text(str(self._step.returncode))
        self.arn = self._runner.outputs["execution-arn"]
        return True


class WithOwnAlarms(Options):
    """Rehearsals normally drop ``alarms.own``, because those alarms don't exist locally."""

    @property
    def overrides(self):
        return {**super().overrides, "alarms.own": [FIRING, OTHER]}


def make_firing_alarm_options(engine, folder, *, second_alarm):
    """Deploy a fix and its migration while an alarm is firing."""
    file, code = write_quick_config(ETCD, folder), folder / "migrate.py"
    file.write_text(file.read_text() + STEP)
    log = str(folder / "migrations")
    code.write_text(MIGRATION.format(cluster=load(file).names.cluster, log=log))

    def begin(now):
        def fire(name):
            cloudwatch = now.world.client("cloudwatch")
            cloudwatch.set_alarm_state(AlarmName=name, StateValue="ALARM", StateReason="too high")

        def fire_once_green_votes(event):
            if event.kind == "raft" and "→ voter" in event.text and Path(log).exists():
                fire(OTHER)

        for name in (FIRING, OTHER):
            _add_alarm(now.world, name)
        fire(FIRING)
        if second_alarm:
            now.world.events.listen(fire_once_green_votes)
        inputs = {"image": "v2", "ignore-firing-alarms": "true"}
        return StartedByAction(now, Runner(folder, now.world, every_seconds=15), inputs)

    way, functions = replace(QUORUMSHIFT, begin=begin), (("orders-migrate", code),)
    return WithOwnAlarms(3, 20, 50, SPEED, None, file, way, engine=engine, functions=functions)


def make_hung_node_options(engine, folder):
    """Deploy a fix while one of the three old etcd processes is suspended."""

    def begin(now):
        address = Victims(now.world, now.ecs, now.observer).blue_follower()
        task = next(
            candidate for candidate in now.ecs.tasks() if candidate.arn == now.ecs.task_at(address)
        )
        pid, _ = next(find_etcd_processes(task.pid))
        os.kill(pid, signal.SIGSTOP)
        inputs = {"image": "v2", "allow-degraded": "true"}
        return StartedByAction(now, Runner(folder, now.world, every_seconds=15), inputs)

    way = replace(QUORUMSHIFT, begin=begin)
    return Options(3, 20, 50, SPEED, None, write_quick_config(ETCD, folder), way, engine=engine)


def make_push_options(folder):
    """Push to ``release``, with the repository's own workflow and configuration."""
    file = ROOT / "quorumshift.toml"
    inputs = compute_push_inputs(ROOT, COMMIT, load(file).github.repository)
    (folder / inputs["config"]).write_bytes(file.read_bytes())

    def begin(now):
        return StartedByAction(now, Runner(folder, now.world, every_seconds=15), inputs)

    way = replace(QUORUMSHIFT, begin=begin)
    return Options(3, 20, 50, SPEED, None, file, way, build=True)


def main(scenario, engine, folder):
    if scenario == "push":
        options = make_push_options(Path(folder))
    elif scenario == "hung-node":
        options = make_hung_node_options(engine, Path(folder))
    else:
        options = make_firing_alarm_options(
            engine, Path(folder), second_alarm=scenario == "second-alarm"
        )
    with Rehearsal(options) as rehearsal:
        print(as_json(rehearsal.run()))


if __name__ == "__main__":
    main(*sys.argv[1:])
