"""Runs a container's main process and health check commands as local processes."""

import contextlib
import errno
import functools
import os
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from botocore.exceptions import ClientError

from awsstage.cloudmap import private_etc
from awsstage.cloudmap.registry import CloudMap
from awsstage.core import task_metadata
from awsstage.core.world import World
from awsstage.ecs.tasks import processes, relocation
from awsstage.ecs.tasks.record import TaskRecord


class CannotRun(Exception):
    """A program could not be started; the message names it, the cause, and what to do."""


def prepare_volumes(world: World, task: TaskRecord) -> dict[str, Path]:
    """Create the local folders that back the task's EFS volumes, and return them by container path.
    They outlive the task. Raises :class:`CannotRun` if a file system doesn't exist."""
    efs_volumes = {
        volume["name"]: efs
        for volume in task.task_definition.get("volumes") or ()
        if (efs := volume.get("efsVolumeConfiguration"))
    }
    folders = {}
    for mount in task.container.get("mountPoints") or ():
        if efs := efs_volumes.get(mount["sourceVolume"]):
            try:
                world.client("efs").describe_file_systems(FileSystemId=efs["fileSystemId"])
            except ClientError as error:
                raise CannotRun(f"cannot mount {efs['fileSystemId']}: {error}") from error
            root = os.path.normpath(f"/{efs.get('rootDirectory', '')}").lstrip("/")
            folders[mount["containerPath"]] = (
                world.directory / "volumes" / efs["fileSystemId"] / root
            )
            folders[mount["containerPath"]].mkdir(parents=True, exist_ok=True)
    return folders


def _is_host_path(variable: str) -> bool:
    return variable in ("PATH", "HOME", "PYTHONPATH") or variable.startswith("AWSSTAGE_")


class Container:
    """Runs processes with the task's ``variables``, on its ``disk``, with output in ``log``."""

    def __init__(
        self,
        world: World,
        reaper: processes.Reaper,
        variables: Mapping[str, str],
        disk: Path,
        log: Path,
    ) -> None:
        self._world = world
        self._reaper = reaper
        self._variables = variables
        self._disk = disk
        self._log = log
        # This environment entry is unique to the task, so it identifies the processes to kill.
        variable = task_metadata.METADATA_URI_VARIABLE
        self._mark = f"{variable}={variables[variable]}"
        self._session = 0
        self._ended = False
        self._lock = threading.Lock()

    def start_module(self, module: str, arguments: Sequence[str]) -> subprocess.Popen[bytes]:
        """Start ``python -m module`` as the main process."""
        self._reaper.watch(self._mark)
        return self._world.processes.python(
            module, *arguments, env=self._variables, log=self._log, cwd=self._disk
        )

    def start_program(
        self, command: Sequence[str], cloud_map: CloudMap, volumes: Mapping[str, Path]
    ) -> subprocess.Popen[bytes]:
        """Start any program as the main process, with its volumes and Cloud Map's resolver files.

        ``volumes`` maps container paths to local folders. If this machine doesn't allow mounts, the
        program's paths are rewritten instead. Raises :class:`CannotRun`.
        """
        self._reaper.watch(self._mark)
        if not volumes and not cloud_map.etc.exists():
            process = self._start(command, self._log)
        elif relocation.can_mount():
            process = self._start_with_etc(command, cloud_map, volumes)
        else:
            process = self._start_relocated(command, cloud_map, volumes)
        self._session = process.pid
        self._reaper.watch(self._mark, self._session)
        return process

    def check(self, command: Sequence[str], timeout: float) -> bool:
        """Run a health check command, and return whether it succeeds in ``timeout`` real seconds.

        The latest output is kept in a ``.health`` file next to the log. Raises :class:`CannotRun`.
        """
        output = self._log.with_suffix(".health")
        with self._lock:
            if self._ended:
                return False
            output.write_bytes(b"")
            process = self._start(command, output)
        try:
            return process.wait(timeout) == 0
        except subprocess.TimeoutExpired:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            return False

    def list_processes(self) -> set[int]:
        """Return the IDs of the container's processes."""
        return processes.list_task_processes(self._mark, self._session)

    def end(self) -> None:
        """Kill the container's remaining processes, and prevent further health checks."""
        with self._lock:
            self._ended = True
        processes.kill_task_processes(self._mark, self._session)
        self._reaper.forget(self._mark)

    def _start(self, command: Sequence[str], log: Path) -> subprocess.Popen[bytes]:
        try:
            return self._world.processes.program(command, self._variables, log, self._disk)
        except OSError as error:
            raise self._build_exec_error(command[0], error.errno or 0) from error

    def _start_with_etc(
        self, command: Sequence[str], cloud_map: CloudMap, volumes: Mapping[str, Path]
    ) -> subprocess.Popen[bytes]:
        """Start the program through the :mod:`private_etc` script, which mounts the volumes and
        Cloud Map's resolver files.

        The script reports a failure on a pipe, as ``mount ERRNO`` or ``exec ERRNO``. A failed mount
        is fatal only if there are volumes.
        """
        read_fd, write_fd = os.pipe()
        script = [
            sys.executable,
            "-I",
            "-S",
            private_etc.__file__,
            str(write_fd),
            str(cloud_map.etc),
            *(word for path, folder in volumes.items() for word in (str(folder), path)),
            "--",
        ]
        with open(read_fd, encoding="ascii") as report:
            try:
                process = self._world.processes.program(
                    [*script, *command], self._variables, self._log, self._disk, [write_fd]
                )
            finally:
                os.close(write_fd)
            errno_by_step = {step: int(number) for step, number in map(str.split, report)}
        if "mount" in errno_by_step and volumes:
            process.wait()
            raise CannotRun(
                f"cannot mount {', '.join(volumes)}: {os.strerror(errno_by_step['mount'])}; the "
                "folder must exist on this machine"
            )
        if "mount" in errno_by_step:
            cloud_map.warn_mount_failed(os.strerror(errno_by_step["mount"]))
        if "exec" in errno_by_step:
            process.wait()
            raise self._build_exec_error(command[0], errno_by_step["exec"])
        return process

    def _start_relocated(
        self, command: Sequence[str], cloud_map: CloudMap, volumes: Mapping[str, Path]
    ) -> subprocess.Popen[bytes]:
        """Start the program without mounts, by replacing the volumes' container paths with their
        local folders in its arguments and variables (see :mod:`relocation`)."""
        program, *arguments = command
        # The stage's own variables, such as PATH and HOME, already hold paths on this machine.
        settings = {
            name: value for name, value in self._variables.items() if not _is_host_path(name)
        }
        if paths := relocation.find_unreferenced_mounts(volumes, [*arguments, *settings.values()]):
            raise CannotRun(
                f"cannot mount {', '.join(paths)} without user namespaces; enable them, or pass "
                "the path to the program in an argument or an environment variable"
            )
        if cloud_map.etc.exists():
            cloud_map.warn_mount_failed("user namespaces are unavailable")
            with contextlib.suppress(FileExistsError):  # a task's containers share its disk
                (self._disk / relocation.ETC).symlink_to(cloud_map.etc)
        relocate = functools.partial(relocation.relocate_paths, volumes=volumes)
        settings = {name: relocate(value) for name, value in settings.items()}
        self._variables = {**self._variables, **settings}
        return self._start([program, *map(relocate, arguments)], self._log)

    def _build_exec_error(self, program: str, error_number: int) -> CannotRun:
        return CannotRun(f'exec: "{program}": {self._explain_exec_error(program, error_number)}')

    def _explain_exec_error(self, program: str, error_number: int) -> str:
        """Return why the program couldn't be executed, and how to fix that."""
        path = self._variables.get("PATH", os.defpath)
        if error_number == errno.EACCES:
            return "permission denied; it must be a file, and executable (chmod +x)"
        if error_number == errno.ENOEXEC:
            return "exec format error; build it for this machine, or begin a script with #!"
        if error_number != errno.ENOENT:
            return os.strerror(error_number)
        if shutil.which(str(self._disk / program) if "/" in program else program, path=path):
            return "its interpreter is missing; check its #! line, or its dynamic loader"
        if program.startswith("/"):
            return "no such file or directory; use the program's path on this machine"
        if "/" in program:
            return (
                "no such file or directory; use an absolute path, because the task's disk is empty"
            )
        return f"executable file not found in $PATH ({path}); install it, or use its full path"
