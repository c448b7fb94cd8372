"""Chooses the program that the tasks run, and adapts the configuration to it.

A *sample* is a built-in service that runs in place of the user's. A *behaviour* is how an image
acts in order to simulate a fault, such as ``exit``.
"""

import functools
import os
import shlex
import shutil
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from awsstage.core.preflight import CannotStart
from awsstage.core.world import World
from quorumshift import starter
from quorumshift.config import Configuration
from quorumshift.config.inheritance import find_folder_with, read_config_file
from quorumshift_rehearsal.counting.protocols import ETCD_JSON, GET, KV, OWN
from quorumshift_rehearsal.programs import images
from quorumshift_rehearsal.programs.dockerfile import list_base_images, read_dockerfile
from quorumshift_rehearsal.programs.etcd import find_etcd, warn_of_other_minor_version
from quorumshift_rehearsal.samples import Sample, sample_of
from quorumshift_rehearsal.service.node import CLIENT_PORT, HTTP_PORT, PEER_PORT, RECOVERY_PORT
from quorumshift_rehearsal.stock import stock_server
from quorumshift_rehearsal.stock.base import StockServer

_GENERIC_BEHAVIOURS = {"normal", "exit"}
"""The behaviours that need no sample: any program can be replaced by one that exits."""
CRASH_COMMAND = ("/bin/sh", "-c", "echo 'simulated crash at startup' >&2; exit 1")
_MEMBERSHIP_API_PORT = 8081


@dataclass(frozen=True, slots=True)
class Program:
    """The program that the tasks run, which is ``sample`` by default.

    ``command``: the user's own command, to run instead.
    ``launcher``: whether to run the launcher, from ``dockerfile`` or else from the files that
    ``init`` writes.
    ``why``: a sentence for the user about why a sample runs instead of their code.
    """

    sample: Sample
    command: tuple[str, ...] = ()
    launcher: bool = False
    dockerfile: Path | None = None
    why: str = ""
    observed: bool = True
    """Whether the observer can query the nodes for their members and leader."""
    stock: bool = False
    """Whether the tasks run an unmodified server without a launcher, in services that the user
    created."""
    requests: tuple[str, ...] = ()
    """The requests that the user's own command gets: a write and a read, or else a single GET."""

    @property
    def server(self) -> StockServer | None:
        """The server from the ``stock`` package that the tasks run. It's ``None`` for etcd, the
        Python samples and the user's command."""
        return stock_server(self.sample.name) if self.sample.stock and not self.command else None

    @property
    def stand_in(self) -> bool:
        """Whether a sample stands in for the service, so that none of the user's code runs."""
        return not (self.command or self.dockerfile)

    @property
    def protocol(self) -> str:
        """The protocol that the load generator uses."""
        if self.server:
            return self.server.name
        if self.command:
            return OWN if len(self.requests) > 1 else GET
        return ETCD_JSON if self.launcher or self.stock else KV

    @property
    def etcd_version(self) -> str:
        """The version of the rehearsal's etcd, or an empty string for another server or the user's
        command."""
        return find_etcd().version if self.sample.etcd and not self.command else ""

    def __str__(self) -> str:
        if self.command:
            return f"your command, {shlex.join(self.command)}"
        if self.server:
            return (
                f"a sample cluster of unmodified {self.server.name} "
                f"{_get_cached_version(self.server)}"
            )
        etcd = f"etcd {self.etcd_version}, {find_etcd().origin}" if self.etcd_version else ""
        if self.dockerfile:
            files = f"the files from {self.dockerfile}, with {etcd}"
            warning = warn_of_other_minor_version(list_base_images(self.dockerfile))
            return f"{files}. {warning}" if warning else files
        if self.stock:
            return f"a sample cluster of unmodified {etcd}, using EFS and Cloud Map"
        etcd_note = f" It uses {etcd}." if etcd else ""
        sample = f"the {self.sample.name} sample, not your own code."
        return f"{sample}{etcd_note} {self.why}".strip()

    def overrides(self, configuration: Configuration) -> dict[str, Any]:
        """Return the configuration overrides that this program needs.

        The user's image isn't available, so commands that depend on it are removed. A Python sample
        also needs ports that fit the etcd that it runs internally.
        """
        service, raft = configuration.service, configuration.raft
        overrides: dict[str, Any] = {}
        # A sample finds its peers as the launcher does. An adopted service has its own Cloud Map.
        if not configuration.discovery.cloud_map and (raft.launcher or not self.command):
            overrides["discovery.cloud_map"] = f"{service.name}.internal"
        if self.launcher or self.server:
            return overrides
        if service.command:
            overrides["service.command"] = []
        if service.health_command and not (
            self.command and shutil.which(service.health_command[0])
        ):
            overrides["service.health_command"] = []  # it's only in the image, so use health_path
        if self.command:
            return overrides
        if not raft.bootstrap_port or raft.recovery_port not in (0, raft.bootstrap_port):
            overrides["raft.bootstrap_port"] = raft.recovery_port or RECOVERY_PORT
        if raft.launcher:
            overrides |= {"raft.launcher": False, "service.health_path": "/health"}
        if raft.dialect == "etcd" and (raft.port, raft.peer_port) != (CLIENT_PORT, PEER_PORT):
            overrides |= {"raft.port": CLIENT_PORT, "raft.peer_port": PEER_PORT}
        if raft.dialect == "http" and raft.snapshot_days:  # not every sample has snapshots
            overrides |= {"raft.snapshot_days": 0, "raft.snapshot_daily": False}
        if raft.dialect == "http" and raft.port in (CLIENT_PORT, service.port):
            overrides["raft.port"] = _MEMBERSHIP_API_PORT
        if service.port == CLIENT_PORT:
            overrides |= {"service.port": HTTP_PORT, "service.health_port": 0}
        return overrides

    def push(
        self,
        world: World,
        repository: str,
        tag: str,
        version: str,
        behaviour: str,
        **sample_options: Any,
    ) -> str:
        """Push an image of this program, and return its reference. ``sample_options`` apply only to
        a Python sample, which simulates ``behaviour`` itself. For ``exit``, any other program is
        replaced with a command that crashes."""
        if self.server and behaviour != "exit":
            image = self.server.image(world, version, per_node=self.stock)
            return images.push_stock(world, repository, tag, version, image)
        if self.stock and behaviour != "exit":
            return images.push_stock_etcd(world, repository, tag, version)
        if not (self.command or self.launcher or self.stock or self.server):
            module = self.sample.module
            return images.push(world, repository, tag, version, behaviour, module, **sample_options)
        if self.command or behaviour == "exit":
            command = CRASH_COMMAND if behaviour == "exit" else self.command
            return images.push_command(world, repository, tag, version, command)
        return images.push_launcher(world, repository, tag, version, self.dockerfile)


def choose_program(
    file: Path,
    configuration: Configuration,
    command: Sequence[str],
    behaviours: set[str],
    option_name: str,
) -> Program:
    """Choose the program for ``configuration``, which was loaded from ``file``. Prefer the user's
    command, then their launcher's Dockerfile, then a sample.

    ``command`` is the value of ``--command``. ``behaviours`` are those that the images need, and
    ``option_name`` is the option that requires them, for messages. Raises ``CannotStart``.
    """
    sample = sample_of(configuration)
    needs_sample = not behaviours <= _GENERIC_BEHAVIOURS
    if user_command := command or configuration.rehearsal.command:
        if needs_sample:
            raise CannotStart(
                f"{option_name} works only with the sample services, which can simulate that "
                "behaviour; choose another fault, or rehearse without your own command"
            )
        write, read = configuration.rehearsal.write, configuration.rehearsal.read
        if not (write or configuration.service.trial):
            raise CannotStart(
                f"{file}: set rehearsal.write and rehearsal.read to the requests that the load "
                "generator should send to your program, or set service.trial_path"
            )
        dialect = configuration.raft.dialect
        command_file = Path(read_config_file(file).source.find_file("rehearsal.command").path)
        return Program(
            replace(sample, etcd=dialect == "etcd", players=0, contracts=False),
            resolve_command(user_command, Path.cwd() if command else command_file.parent),
            observed=dialect == "etcd" or (dialect == "http" and not configuration.raft.admin_api),
            requests=(write, read) if write else (f"GET {configuration.service.trial}",),
        )
    if sample.stock:
        return Program(sample)
    if not configuration.raft.launcher:
        return Program(sample, why="To run your own program, use --command.")
    if needs_sample:
        return Program(sample, why=f"{option_name} works only with a sample service.")
    dockerfile = find_folder_with(starter.DOCKERFILE, file) / starter.DOCKERFILE
    if file == sample.configuration:
        return Program(sample, launcher=True)
    if not dockerfile.exists():
        return Program(sample, launcher=True, why=f"{dockerfile} was not found.")
    read_dockerfile(dockerfile, find_etcd().files)  # rejects an unsupported Dockerfile early
    return Program(sample, launcher=True, dockerfile=dockerfile)


@functools.cache
def _get_cached_version(server: StockServer) -> str:
    return server.version()


def resolve_command(command: Sequence[str], folder: Path) -> tuple[str, ...]:
    """Make the program's path absolute, along with each argument that is a file in ``folder``,
    because a task runs in its own directory. Raises ``CannotStart`` if the program can't be
    executed."""
    first, *rest = command
    program = os.path.abspath(folder / first) if os.sep in first else shutil.which(first)
    if program is None or not os.path.isfile(program):
        hint = (
            f"did you mean ./{first}?"
            if (folder / first).is_file()
            else "build it, or fix the path"
        )
        raise CannotStart(f"the command {program or first} was not found; {hint}")
    if not os.access(program, os.X_OK):
        raise CannotStart(f"the command {program} is not executable; run chmod +x on it")
    arguments = (os.path.abspath(folder / w) if os.path.isfile(folder / w) else w for w in rest)
    return (program, *arguments)
