"""Deploys the etcd starter while clients use 70% of its tasks' CPU.

All the tasks share one core, and ECS runs their real health checks. The test runs this module as a
program, like ``test_deployments.py``.
"""

import contextlib
import os
import subprocess
import sys
import threading
import time
from pathlib import Path

import psutil
import pytest

from awsstage.ecs.tasks.record import UNHEALTHY
from tests import etcd_releases
from tests.etcd_clients.program import EtcdClients, EtcdLoad
from tests.etcd_clients.test_deployments import LEADER_CHANGE, deploy, install_starter
from tests.service_lifecycle.restoring import wait_until_whole

CPU_SHARE = 0.7
LOADS = (
    {"load": "put", "connections": 10, "pause": "100ms"},
    {"load": "watch", "connections": 20, "callers": 10, "pause": "100ms"},
)
"""One step of load. Steps are added until the tasks are busy enough."""
MAX_STEPS = 30


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_a_deployment_under_heavy_load_stops_no_healthy_task_and_loses_no_write(tmp_path):
    subprocess.run(
        [sys.executable, "-m", __name__, tmp_path],
        cwd=etcd_releases.ROOT,
        env=os.environ | {"PATH": etcd_releases.build_path()},
        check=True,
    )


def list_processes(service):
    """Yield each task's launcher and etcd."""
    for task in service.ecs.tasks():
        if pid := task.pid:
            with contextlib.suppress(psutil.NoSuchProcess):
                launcher = psutil.Process(pid)
                yield from (launcher, *launcher.children())


@contextlib.contextmanager
def confine_to_one_core(service):
    core, is_done = {min(os.sched_getaffinity(0))}, threading.Event()

    def confine_new_tasks():
        while not is_done.wait(1):
            for process in list_processes(service):
                with contextlib.suppress(psutil.NoSuchProcess, ProcessLookupError):
                    for thread in process.threads():
                        os.sched_setaffinity(thread.id, core)

    confiner = threading.Thread(target=confine_new_tasks)
    confiner.start()
    try:
        yield
    finally:
        is_done.set()
        confiner.join()


def measure_cpu_share(service):
    processes = list(list_processes(service))
    for process in processes:
        process.cpu_percent()
    time.sleep(2)
    return sum(process.cpu_percent() for process in processes) / 100


def main(folder):
    with contextlib.ExitStack() as stack:
        service, terminal = stack.enter_context(install_starter("codedeploy", folder))
        stack.enter_context(confine_to_one_core(service))
        with EtcdClients.of(service) as clients:
            loads = []
            while (share := measure_cpu_share(service)) < CPU_SHARE:
                assert len(loads) < MAX_STEPS * len(LOADS), "the machine is too busy for this test"
                loads += [stack.enter_context(EtcdLoad.of(service, **load)) for load in LOADS]
            print(f"{len(loads)} load generators use {share:.0%} of the tasks' core")
            deploy(service, terminal)
            wait_until_whole(service, terminal, nodes=3)
            results = [load.read_results() for load in loads]
        print(results)
        clients.report.check()
        assert all(result["count"] for result in results)
        failures = [failure for result in results for failure in result["failures"]]
        assert all(map(LEADER_CHANGE.search, [*failures, *clients.report.failed_calls]))
        tasks = service.ecs.tasks()
        assert len(tasks) == 6, "ECS replaced a task"
        assert not [task for task in tasks if task.health == UNHEALTHY]
        assert not [task for task in tasks if "health check" in task.stopped_reason]


if __name__ == "__main__":
    main(Path(sys.argv[1]))
