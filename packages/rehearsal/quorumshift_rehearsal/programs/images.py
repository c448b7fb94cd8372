"""The images of a rehearsal: a sample's, the launcher's, or one with the user's own command."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from pathlib import Path

from awsstage.core.world import World
from awsstage.ecr import images
from awsstage.ecs.tasks import relocation
from quorumshift import starter
from quorumshift_rehearsal.folder import RELOCATED
from quorumshift_rehearsal.programs.dockerfile import read_dockerfile
from quorumshift_rehearsal.programs.etcd import find_etcd
from quorumshift_rehearsal.service.node import (
    BEHAVIOURS,
    CLIENT_PORT,
    CONTRACTS,
    EXTENDED,
    LAST_SECONDS,
    NETWORK,
    PEER_PORT,
)
from quorumshift_rehearsal.service.peer_files import FOLDER
from quorumshift_rehearsal.stock.base import Image

DEFAULT_MODULE = "quorumshift_rehearsal.service"
NEW_TAG = "v2"
"""The image that a rehearsal deploys, unless it deploys what serves."""
VERSION = "QUORUMSHIFT_IMAGE_VERSION"
"""Every image sets it, to 1 or 2."""
_ONE_PROCESSOR = {"GOMAXPROCS": "1"}
"""Six etcds share a laptop's processors, and more threads only lengthen everybody's answers."""
_PROGRAMS = ("usr/local/sbin", "usr/local/bin", "usr/sbin", "usr/bin", "sbin", "bin")
_STOCK_ETCD = f"""
import json, os, urllib.request
task = json.load(urllib.request.urlopen(os.environ["ECS_CONTAINER_METADATA_URI_V4"]))
url = "http://" + task["Networks"][0]["IPv4Addresses"][0]
listen = [f"--listen-client-urls={{url}}:{CLIENT_PORT}", f"--listen-peer-urls={{url}}:{PEER_PORT}"]
os.execvp("etcd", ["etcd", *listen])
"""
"""On AWS etcd would listen on all addresses. Here the tasks share one machine."""


def push(
    world: World,
    repository: str,
    tag: str,
    version: str,
    behaviour: str = "normal",
    module: str = DEFAULT_MODULE,
    contract: str = EXTENDED,
    last_seconds: float = 0.0,
) -> str:
    """Push a sample's image, and return its reference with the digest. ``last_seconds``: how long
    a voter stays after SIGTERM, real ones.

    Raises ``ValueError`` for a behaviour or a contract that no image has.
    """
    for what, value, known in (
        ("behaviour", behaviour, BEHAVIOURS),
        ("contract", contract, CONTRACTS),
    ):
        if value not in known:
            raise ValueError(f"unknown {what} {value!r}; choose one of {', '.join(known)}")
    says = {
        VERSION: version,
        "QUORUMSHIFT_IMAGE_BEHAVIOUR": behaviour,
        "QUORUMSHIFT_IMAGE_CONTRACT": contract,
        LAST_SECONDS: str(last_seconds),
        NETWORK: str(world.directory / FOLDER),
        **with_etcd(world.directory),
    }
    return images.push(world, repository, tag, module, says)


def with_etcd(directory: Path) -> dict[str, str]:
    """The variables with which a task finds the rehearsal's etcd, linked below ``directory``."""
    folder = directory / "etcd-bin"
    for name, file in find_etcd().files.items():
        _link(folder / name, file)
    return {"PATH": os.pathsep.join([str(folder), *os.get_exec_path()]), **_ONE_PROCESSOR}


def push_launcher(
    world: World, repository: str, tag: str, version: str, dockerfile: Path | None
) -> str:
    """Push an image with the files that ``dockerfile`` copies; ``None``: that of ``init``. Raises
    ``CannotStart``."""
    if dockerfile is None:
        dockerfile = world.directory / "starter" / starter.DOCKERFILE
        dockerfile.parent.mkdir(exist_ok=True)
        for name, content in starter.build_files("etcd", "sample").items():
            dockerfile.with_name(name).write_bytes(content)
    root = world.directory / f"image-{version}"
    layout = read_dockerfile(dockerfile, find_etcd().files)
    layout.write(root)
    # Only what the image has, and a Python outside the rehearsal's own environment.
    _link(root / "usr/local/bin/python3", Path(sys.executable).resolve())
    path = os.pathsep.join(str(root / folder) for folder in _PROGRAMS)
    says = {**_ONE_PROCESSOR, **layout.environment, "PATH": path, VERSION: version}
    entrypoint = [layout.below(root, word) for word in (*layout.entrypoint, *layout.command)]
    return images.push_program(world, repository, tag, entrypoint, says)


def push_stock_etcd(world: World, repository: str, tag: str, version: str) -> str:
    """Push an image that runs etcd as its ``ETCD_…`` variables say; return the reference."""
    says = {**with_etcd(world.directory), VERSION: version}
    if not relocation.can_mount():
        copy = world.directory / RELOCATED / "etcd"
        if not copy.exists():
            relocation.relocate_go_program(find_etcd().files["etcd"], copy)
        says |= {"PATH": f"{copy.parent}{os.pathsep}{says['PATH']}", **relocation.GO_RESOLVER}
    return images.push_program(world, repository, tag, (sys.executable, "-ISc", _STOCK_ETCD), says)


def push_stock(world: World, repository: str, tag: str, version: str, image: Image) -> str:
    """Push the image of a stock server; return the reference."""
    says = {**_ONE_PROCESSOR, **image.environment, VERSION: version}
    return images.push_program(world, repository, tag, image.entrypoint, says)


def push_command(
    world: World, repository: str, tag: str, version: str, command: Sequence[str]
) -> str:
    """Push an image that runs ``command``, with this machine's PATH."""
    says = {"PATH": with_etcd(world.directory)["PATH"], VERSION: version}
    return images.push_program(world, repository, tag, command, says)


def _link(link: Path, target: Path) -> None:
    link.parent.mkdir(parents=True, exist_ok=True)
    if not link.is_symlink():
        link.symlink_to(target)
