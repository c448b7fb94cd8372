"""Which program plays the service, and what that changes in its configuration."""

from __future__ import annotations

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
from quorumshift_rehearsal.counting.protocols import ETCD_JSON, GET, KV
from quorumshift_rehearsal.programs import images
from quorumshift_rehearsal.programs.dockerfile import read_dockerfile
from quorumshift_rehearsal.programs.etcd import find_etcd
from quorumshift_rehearsal.samples import Sample, sample_of
from quorumshift_rehearsal.service.node import CLIENT_PORT, HTTP_PORT, PEER_PORT, RECOVERY_PORT
from quorumshift_rehearsal.stock import stock_server
from quorumshift_rehearsal.stock.base import StockServer

_REAL = {"normal", "exit"}
"""The behaviours that need no sample: any program can be replaced by one that exits."""
_EXITS = ("/bin/sh", "-c", "echo 'simulated crash at startup' >&2; exit 1")
_CALLS_PORT = 8081


@dataclass(frozen=True, slots=True)
class Program:
    """With a ``command``, the user's own. With ``launcher``, the files of ``dockerfile``, or
    without one those that ``init`` writes. Otherwise ``sample``. ``why``: a sample plays the
    service."""

    sample: Sample
    command: tuple[str, ...] = ()
    launcher: bool = False
    dockerfile: Path | None = None
    why: str = ""
    observed: bool = True
    """Whether the observer can ask its nodes."""
    stock: bool = False
    """Each node has a service of its own, which runs an unmodified server without a launcher."""

    @property
    def server(self) -> StockServer | None:
        """The server that plays it, unless that is etcd, a sample or the user's command."""
        return stock_server(self.sample.name) if self.sample.stock and not self.command else None

    @property
    def stand_in(self) -> bool:
        """Whether nothing of the user's runs."""
        return not (self.command or self.dockerfile)

    @property
    def protocol(self) -> str:
        """What the load speaks."""
        if self.server:
            return self.server.name
        return GET if self.command else ETCD_JSON if self.launcher or self.stock else KV

    @property
    def etcd_version(self) -> str:
        """Of the rehearsal's etcd; empty if the tasks need not run it."""
        return find_etcd().version if self.sample.etcd and not self.command else ""

    def __str__(self) -> str:
        if self.command:
            return f"your command, {shlex.join(self.command)}"
        if self.server:
            return f"a sample cluster of unmodified {self.server.name} {_version(self.server)}"
        etcd = f"etcd {self.etcd_version}, {find_etcd().origin}" if self.etcd_version else ""
        if self.dockerfile:
            return f"the files from {self.dockerfile}, with {etcd}"
        if self.stock:
            return f"a sample cluster of unmodified {etcd}, using EFS and Cloud Map"
        inside = f" It uses {etcd}." if etcd else ""
        sample = f"the {self.sample.name} sample, not your own code."
        return f"{sample}{inside} {self.why}".strip()

    def overrides(self, plain: Configuration) -> dict[str, Any]:
        """What must change in the configuration for this program to run."""
        service, raft = plain.service, plain.raft
        changed: dict[str, Any] = {}
        # A sample finds its peers as the launcher does. An adopted service has its own Cloud Map.
        if not plain.discovery.cloud_map and (raft.launcher or not self.command):
            changed["discovery.cloud_map"] = f"{service.name}.internal"
        if self.launcher or self.server:
            return changed
        if service.command:
            changed["service.command"] = []
        if service.health_command and not (
            self.command and shutil.which(service.health_command[0])
        ):
            changed["service.health_command"] = []  # it is in the image; health_path is asked
        if self.command:
            return changed
        if not raft.bootstrap_port or raft.recovery_port not in (0, raft.bootstrap_port):
            changed["raft.bootstrap_port"] = raft.recovery_port or RECOVERY_PORT
        if raft.launcher:
            changed |= {"raft.launcher": False, "service.health_path": "/health"}
        if raft.dialect == "etcd" and (raft.port, raft.peer_port) != (CLIENT_PORT, PEER_PORT):
            changed |= {"raft.port": CLIENT_PORT, "raft.peer_port": PEER_PORT}
        if raft.dialect == "http" and raft.port in (CLIENT_PORT, service.port):
            changed["raft.port"] = _CALLS_PORT
        if service.port == CLIENT_PORT:
            changed |= {"service.port": HTTP_PORT, "service.health_port": 0}
        return changed

    def push(
        self, world: World, repository: str, tag: str, version: str, behaviour: str, **sample: Any
    ) -> str:
        """Push an image of it, and return the reference. ``sample``: for ``images.push``."""
        if self.server and behaviour != "exit":
            image = self.server.image(world, version, per_node=self.stock)
            return images.push_stock(world, repository, tag, version, image)
        if self.stock and behaviour != "exit":
            return images.push_stock_etcd(world, repository, tag, version)
        if not (self.command or self.launcher or self.stock or self.server):
            module = self.sample.module
            return images.push(world, repository, tag, version, behaviour, module, **sample)
        if self.command or behaviour == "exit":
            command = _EXITS if behaviour == "exit" else self.command
            return images.push_command(world, repository, tag, version, command)
        return images.push_launcher(world, repository, tag, version, self.dockerfile)


def choose(
    file: Path, plain: Configuration, command: Sequence[str], behaviours: set[str], wants: str
) -> Program:
    """The program for the configuration ``plain`` in ``file``. ``command``: of the command line.
    ``behaviours``: of the images that ``wants``, an option, needs. Raises ``CannotStart``."""
    sample, needs_sample = sample_of(plain), not behaviours <= _REAL
    if own := command or plain.rehearsal.command:
        if needs_sample:
            raise CannotStart(
                f"{wants} works only with the sample services, which can simulate that behaviour; "
                "choose another fault, or rehearse without your own command"
            )
        if not plain.service.trial:
            raise CannotStart(
                f"{file}: set service.trial_path to the path that the load generator should "
                "request from your program"
            )
        dialect = plain.raft.dialect
        return Program(
            replace(sample, etcd=dialect == "etcd", players=0, contracts=False),
            _runnable(own, Path.cwd() if command else file.parent),
            observed=dialect == "etcd" or (dialect == "http" and not plain.raft.admin_api),
        )
    if sample.stock:
        return Program(sample)
    if not plain.raft.launcher:
        return Program(sample, why="To run your own program, use --command.")
    if needs_sample:
        return Program(sample, why=f"{wants} works only with a sample service.")
    dockerfile = file.with_name(starter.DOCKERFILE)
    if file == sample.configuration:
        return Program(sample, launcher=True)
    if not dockerfile.exists():
        return Program(sample, launcher=True, why=f"{dockerfile} was not found.")
    read_dockerfile(dockerfile, find_etcd().files)
    return Program(sample, launcher=True, dockerfile=dockerfile)


@functools.cache
def _version(server: StockServer) -> str:
    return server.version()


def _runnable(command: Sequence[str], folder: Path) -> tuple[str, ...]:
    """With absolute paths for the files that it names in ``folder``: a task has its own disk."""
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
    files = (os.path.abspath(folder / w) if os.path.isfile(folder / w) else w for w in rest)
    return (program, *files)
