"""Tests tasks that run arbitrary programs: their environment, health checks, volumes and cleanup.

``define`` registers a task definition, and ``launch`` creates the service and returns its tasks.
``task.wanted`` is true while a task's desired status is RUNNING.

``evaluate_in_task`` evaluates Python in a task, where ``metadata`` is the metadata endpoint's URL.
Turning off ``stage_variables`` omits the simulator's own variables, such as
``AWSSTAGE_TASK_ADDRESS``.

``health.watch(check, pause, report, run)`` repeats ``run`` until ``pause(seconds)``, which it calls
before each run, returns true. ``127.0.0.9`` is an arbitrary task address.
"""

import os
import signal
import socket
import subprocess
import sys

import pytest

from awsstage.cloudmap.hosts import write_etc
from awsstage.ecr import images
from awsstage.ecs.tasks import health, localhost
from awsstage.testing.service import engine, service, until
from awsstage_tests.programs import (
    READY,
    SERVER,
    define,
    evaluate_in_task,
    get_task_directory,
    is_process_alive,
    launch,
    wait_for_started_tasks,
)

__all__ = ["engine", "service"]

PROCESS_TREE_SCRIPT = """
env -i sleep 600 & a=$!
setsid sleep 600 & b=$!
echo $$ $a $b > "$1.new"; mv "$1.new" "$1"; wait
"""
"""A program with two children: one has a new environment, the other a new session."""


def wait_for_pids(file):
    until(file.exists)
    return [int(word) for word in file.read_text().split()]


@pytest.mark.slow
def test_the_metadata_endpoint_describes_the_task(service):
    (task,) = launch(service, define(service))
    container, whole = evaluate_in_task(task, "get(metadata), get(metadata + '/task')")
    (described,) = service.tasks()
    assert container["Networks"][0]["IPv4Addresses"] == [task.address]
    assert whole["Containers"] == [container]
    assert (whole["Cluster"], whole["TaskARN"]) == (described["clusterArn"], described["taskArn"])
    assert whole["Family"] == whole["ServiceName"] == service.name
    # define() requests 256 CPU units and 512 MiB.
    assert (whole["Revision"], whole["Limits"]) == ("1", {"CPU": 0.25, "Memory": 512})
    assert whole["AvailabilityZone"] == described["availabilityZone"]
    assert "404" in evaluate_in_task(task, "get(metadata + '/stats')")


@pytest.mark.slow
def test_a_program_gets_its_command_and_directory_but_not_the_users_environment(
    service, monkeypatch
):
    monkeypatch.setattr(service.engine, "stage_variables", False)
    monkeypatch.setenv("PYTHONSTARTUP", "the user's")
    monkeypatch.setenv("VIRTUAL_ENV", "the user's")
    (task,) = launch(service, define(service, env={"COLOUR": "blue"}, command=["a b", "c"]))
    arguments, folder, variables = evaluate_in_task(
        task, "sys.argv[1:], os.getcwd(), dict(os.environ)"
    )
    assert arguments == ["a b", "c"]
    assert folder == variables["HOME"] == str(get_task_directory(service, task))
    assert (variables["AWS_REGION"], variables["AWS_EXECUTION_ENV"]) == (
        "us-east-1",
        "AWS_ECS_FARGATE",
    )
    assert os.listdir(variables["PYTHONPATH"]).count("sitecustomize.py") == 1
    assert {name for name in variables if not name.startswith(("AWS_", "LC_"))} == {
        *("PATH", "HOME", "COLOUR", "PYTHONPATH"),
        *("AWSSTAGE_HOSTS", "ECS_CONTAINER_METADATA_URI_V4"),
    }
    assert task.arn in service.engine.instances_path(service.name).read_text()


@pytest.mark.slow
def test_a_task_takes_at_least_the_configured_minimum_time_to_start(service, monkeypatch):
    monkeypatch.setattr(service.engine, "least_start_seconds", 2)
    launch(service, define(service))
    (task,) = service.tasks()
    assert (task["startedAt"] - task["createdAt"]).total_seconds() >= 2


@pytest.mark.slow
def test_a_python_module_task_runs_and_stops_without_simulator_environment_variables(
    service, monkeypatch
):
    monkeypatch.setattr(service.engine, "stage_variables", False)
    service.create()
    service.steady()
    (life,) = service.engine.service(service.name, service.name).lives()
    child = int(life.log.read_text().split()[1])  # the task logs "child PID"
    service.engine.kill(life.task.arn)
    until(lambda: life.task.last_status == "STOPPED" and not is_process_alive(child), 30)


@pytest.mark.slow
def test_busybox_httpd_listens_without_simulator_environment_variables(service, monkeypatch):
    monkeypatch.setattr(service.engine, "stage_variables", False)
    definition = define(service, image=images.BUSYBOX, command=["httpd", "-f", "-p", "8080"])
    (task,) = launch(service, definition)
    until(lambda: not task.wanted or health.is_listening(task.address, [8080]))
    assert task.wanted


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "advice"), [("/no/node", "on this machine"), ("./node", "an absolute path")]
)
def test_a_missing_program_gets_different_advice_for_absolute_and_relative_paths(
    service, program, advice
):
    (task,) = launch(service, define(service, [program]))
    assert advice in task.stopped_reason


@pytest.fixture(params=["plain", "private-etc"])
def either_start(request, engine, monkeypatch, tmp_path):
    """Programs start directly, or by way of the script that mounts their /etc/hosts."""
    monkeypatch.setattr(engine.cloud_map, "etc", tmp_path / "etc")
    if request.param == "private-etc":
        write_etc(tmp_path / "etc", {})


@pytest.mark.slow
@pytest.mark.usefixtures("either_start")
@pytest.mark.parametrize(
    ("text", "mode", "cause"),
    [
        (None, 0, "not found in $PATH"),
        ("#!/bin/sh\n", 0o644, "chmod +x"),
        ("#!/no/such/shell\n", 0o755, "its interpreter is missing"),
        ("\x7fELF", 0o755, "exec format error"),
    ],
)
def test_the_stopped_reason_explains_why_a_program_cannot_start(
    service, tmp_path, text, mode, cause
):
    if text is not None:
        (tmp_path / "node").write_text(text)
        (tmp_path / "node").chmod(mode)
    (task,) = launch(service, define(service, ["node"], {"PATH": str(tmp_path)}))
    assert task.stop_code == "TaskFailedToStart"
    assert task.stopped_reason.startswith('CannotStartContainerError: exec: "node": ')
    assert cause in task.stopped_reason


@pytest.mark.parametrize("entrypoint", [[], "./node --join"])
def test_an_empty_or_string_entrypoint_is_refused(world, entrypoint):
    with pytest.raises(ValueError, match="give a list"):
        images.push_program(world, "node", "v1", entrypoint)


@pytest.mark.slow
@pytest.mark.usefixtures("either_start")
def test_a_signal_reaches_the_program_and_its_children_end_with_it(service):
    (task,) = launch(service, define(service, ["sh", "-c", PROCESS_TREE_SCRIPT, "sh", "pids"]))
    family = wait_for_pids(get_task_directory(service, task) / "pids")
    assert all(map(is_process_alive, family))
    assert os.getsid(family[0]) != os.getsid(0)  # out of the reach of the terminal's Ctrl-C
    service.engine.kill(task.arn, signal.SIGUSR1)
    until(lambda: task.last_status == "STOPPED" and not any(map(is_process_alive, family)))
    assert task.exit_code == 128 + signal.SIGUSR1


SIMULATOR_SCRIPT = """
import sys
from pathlib import Path
from awsstage.stage import Stage
from awsstage.testing.service import prepare_sample_service
from awsstage_tests.programs import define, launch

folder = Path(sys.argv[1])
with Stage(folder, speed=600) as aws:
    service = prepare_sample_service(aws.world, aws.ecs)
    launch(service, define(service, ["sh", "-c", sys.argv[2], "sh", str(folder / "pids")]))
    print("started", flush=True)
    sys.stdin.read()
"""


@pytest.mark.slow
def test_no_task_process_outlives_a_killed_simulator(tmp_path):
    with subprocess.Popen(
        [sys.executable, "-c", SIMULATOR_SCRIPT, str(tmp_path), PROCESS_TREE_SCRIPT],
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        start_new_session=True,
    ) as stage:
        assert stage.stdout.readline() == b"started\n"
        family = wait_for_pids(tmp_path / "pids")
        assert all(map(is_process_alive, family))
        os.killpg(stage.pid, signal.SIGKILL)
    until(lambda: not any(map(is_process_alive, family)))


@pytest.mark.slow
def test_a_health_command_runs_in_the_task(service):
    check = READY | {"command": ["CMD-SHELL", 'echo >> runs; test -e "$FLAG"']}
    (task,) = launch(service, define(service, env={"FLAG": "up"}, healthCheck=check))
    runs = get_task_directory(service, task) / "runs"
    until(lambda: runs.exists() and len(runs.read_text()) >= 2)
    assert task.health == "UNKNOWN"
    (get_task_directory(service, task) / "up").touch()
    until(lambda: task.health == "HEALTHY")


@pytest.mark.slow
def test_failed_health_commands_count_once_the_program_listens(service):
    check = {"command": ["CMD", "sh", "-c", "echo >> runs; exit 1"], "retries": 1}
    late = 'until test -e go; do sleep 0.05; done; exec "$@"'
    program = ["sh", "-c", late, "sh", sys.executable, "-c", SERVER]
    definition = define(service, program, healthCheck=check)
    no_successor = {"minimumHealthyPercent": 0, "maximumPercent": 100}
    (task,) = launch(service, definition, deploymentConfiguration=no_successor)
    runs = get_task_directory(service, task) / "runs"
    until(lambda: not task.wanted or (runs.exists() and len(runs.read_text()) >= 2))
    assert task.wanted
    (get_task_directory(service, task) / "go").touch()
    until(lambda: not task.wanted)
    assert task.stopped_reason == "Task failed container health checks"


def test_a_socket_on_the_tasks_address_does_not_count_as_localhost():
    for address, is_reached in (("127.0.0.9", False), ("127.0.0.1", True)):
        with socket.create_server((address, 0)) as server:
            port = server.getsockname()[1]
            assert (port in localhost.list_ports_on_localhost([os.getpid()])) is is_reached
            assert port not in localhost.list_ports_on_localhost([os.getppid()])


@pytest.mark.slow
def test_a_check_of_localhost_fails_if_the_task_listens_only_on_its_address(service, monkeypatch):
    monkeypatch.setattr(service.engine, "checks_localhost", True)
    monkeypatch.setattr(health, "STARTUP_GRACE_SECONDS", 1)
    check = {"command": ["CMD", "echo", "http://localhost:8080/"], "retries": 1}
    (task,) = launch(service, define(service, healthCheck=check))
    until(lambda: not task.wanted, 60)
    assert task.stopped_reason == "Task failed container health checks"


def test_curl_is_not_simulated_for_an_image_that_may_lack_it(world, tmp_path):
    script = "curl -f http://127.0.0.9/health"
    bare = images.Image("", {"PATH": str(tmp_path)}, "", ("server",))
    for image in (bare, images.Image("", {}, "", ("server",), is_built=True)):
        check = {"command": ["CMD-SHELL", script]}
        parsed = health.parse_health_check(world, check, "127.0.0.9", image.simulates_curl)
        assert (parsed.url, parsed.command) == ("", ("/bin/sh", "-c", script))


@pytest.mark.slow
def test_a_missing_health_command_is_reported_in_the_container_reason(service):
    check = {"command": ["CMD", "no-such-check"], "retries": 1}
    (task,) = launch(service, define(service, ["sleep", "600"], healthCheck=check))
    until(lambda: not task.wanted, 30)
    assert 'health check: exec: "no-such-check"' in task.container_reason


@pytest.mark.slow
def test_a_health_command_that_hangs_is_killed(service, tmp_path):
    hangs = ["CMD-SHELL", f"sleep 600 & echo $! >> {tmp_path}/pids; wait"]
    check = {"command": hangs, "timeout": 2}
    (task,) = launch(service, define(service, ["sleep", "600"], healthCheck=check))
    first = until(lambda: wait_for_pids(tmp_path / "pids"))[0]
    until(lambda: not is_process_alive(first), 30)
    # One failure is fewer than the default three retries.
    assert (task.wanted, task.health) == (True, "UNKNOWN")


def test_a_health_command_runs_less_often_after_its_first_success(world):
    check = health.parse_health_check(
        world, {"command": ["CMD", "true"], "interval": 5}, "127.0.0.9"
    )
    answers, pauses = iter([False, True, True]), []

    def pause(seconds):
        pauses.append(seconds)
        return len(pauses) > 3

    health.watch(check, pause, lambda healthy: None, lambda check: next(answers))
    # At 60 times real speed, the 5 s interval falls below the simulator's minimums for a command:
    # 0.5 s until the first success (the second run here), and 3 s after it.
    assert pauses == [0.5, 0.5, 3.0, 3.0]


@pytest.mark.parametrize(("timeout", "after_the_failure"), [(0, 20), (600, 3.0)])
def test_only_a_health_check_that_times_out_is_followed_by_the_real_interval(
    world, timeout, after_the_failure
):
    """A timeout of 0 makes the failed check count as timed out, so the full 20-second interval
    follows. Otherwise the simulator shortens it to 3 seconds."""
    given = {"command": ["CMD", "true"], "interval": 20, "timeout": timeout}
    answers, pauses = iter([True, False, True]), []

    def pause(seconds):
        pauses.append(seconds)
        return len(pauses) > 3

    check = health.parse_health_check(world, given, "127.0.0.9")
    health.watch(check, pause, lambda healthy: None, lambda check: next(answers))
    assert pauses == [0.5, 3.0, after_the_failure, 3.0]  # 0.5 s is the minimum before a success


def test_localhost_in_a_health_command_url_is_replaced_by_the_task_address(world):
    command = ["CMD", "wget", "http://localhost:80/", "http://localhost.example/"]
    check = health.parse_health_check(world, {"command": command}, "127.0.0.9")
    assert check.command == ("wget", "http://127.0.0.9:80/", "http://localhost.example/")


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/srv", "/no-such-folder"])
def test_an_efs_volume_outlives_its_task_and_needs_an_existing_mount_path(service, path):
    efs = service.world.client("efs").create_file_system(CreationToken=service.name)
    volume = {"name": "data", "efsVolumeConfiguration": {"fileSystemId": efs["FileSystemId"]}}
    mounts = [{"sourceVolume": "data", "containerPath": path}]
    (first,) = launch(service, define(service, volumes=[volume], mountPoints=mounts))
    if path != "/srv":
        assert f"cannot mount {path}: No such file" in first.stopped_reason
        return
    file = f"{path}/{service.name}"
    assert evaluate_in_task(first, f"open({file!r}, 'w').write('kept')") == 4
    service.ecs.stop_task(cluster=service.name, task=first.arn)
    assert (
        evaluate_in_task(wait_for_started_tasks(service, 2)[1], f"open({file!r}).read()") == "kept"
    )
    assert not os.path.exists(file)  # the mount is visible only inside the tasks
