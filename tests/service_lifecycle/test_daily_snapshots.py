"""The etcd starter's stacks save a daily snapshot of real etcd, and ``recover`` restores it.

The test runs this module as a program, like ``test_acceptance.py``.
"""

import json
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest

from awsstage.testing.service import until
from quorumshift_rehearsal.options import Options
from tests.service_lifecycle.terminal import Terminal

KEY, VALUE = "a2V5", "dmFsdWU="  # etcd's JSON API uses base64
TIMEOUT_SECONDS = 400


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_the_starter_saves_a_daily_snapshot_that_can_be_restored(engine, tmp_path):
    command = [sys.executable, "-m", __name__, engine, tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


def call_etcd(service, operation, **request):
    until(lambda: service.observer.snapshot().leader, TIMEOUT_SECONDS)
    url = f"http://{service.observer.snapshot().leader}:2379/v3/kv/{operation}"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(url, json.dumps(request).encode(), TIMEOUT_SECONDS) as response:
        return json.load(response)


def save_a_snapshot(service, terminal):
    """Fire the schedule once, and return the snapshot's location."""
    names, logs = service.configuration.names, service.world.client("logs")

    def is_saved():
        group = f"/aws/lambda/{names.function('SaveSnapshot')}"
        return "Saved the daily snapshot" in str(logs.filter_log_events(logGroupName=group))

    service.aws.schedules.approach(names.backup, 0)
    service._wait_until(is_saved, "the daily snapshot")
    service.aws.schedules.hold(names.backup)
    status = json.loads(terminal.run("quorumshift status --output json"))["snapshots"]
    assert (status["daily"], status["failure"]) == (True, "")
    return status["newest"]["location"]


def lose_every_task(service):
    def list_tasks():
        return {task.arn for task in service.ecs.tasks() if task.pid}

    lost = list_tasks()
    for task in lost:
        service.ecs.kill(task)
    until(lambda: len(list_tasks() - lost) == len(lost), TIMEOUT_SECONDS)


def main(engine, folder):
    from tests.service_lifecycle.service import SETTINGS, SPEED, TerminalRehearsal  # slow to import

    class Service(TerminalRehearsal):
        def _provision(self, folder):
            """Hold the schedule, so that the first snapshot contains the test's write."""
            self.aws.schedules.hold(self.configuration.names.backup)
            super()._provision(folder)

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("quorumshift init --server etcd")
    terminal.edit_configuration({**SETTINGS, "deployment.engine": engine})
    with Service(terminal, Options(3, 2, 50, SPEED, None, terminal.file)) as service:
        names = service.configuration.names
        service.bring_up()
        service.load.finish()
        assert "none yet (saved daily)." in terminal.run("quorumshift status")
        periodic = service.world.client("lambda").invoke(
            FunctionName=names.function("Keep"), Payload="{}"
        )
        assert "FunctionError" not in periodic

        call_etcd(service, "put", key=KEY, value=VALUE)
        location = save_a_snapshot(service, terminal)
        steps = terminal.run(f"quorumshift recover --snapshot {location}")
        assert f"quorumshift recover --snapshot {location} --overwrite" in steps
        assert "--guard" not in steps  # a blue/green service has no guard to select

        lose_every_task(service)
        terminal.run(f"quorumshift recover --snapshot {location} --confirm orders")
        assert call_etcd(service, "range", key=KEY)["kvs"][0]["value"] == VALUE


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
