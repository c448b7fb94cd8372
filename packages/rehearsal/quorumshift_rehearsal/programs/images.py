"""Pushes a rehearsal's images to the simulated ECR. An image is a local command with environment
variables, and each push returns the image's reference."""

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
from quorumshift_rehearsal.programs.etcd import build_loopback_tls_variables, find_etcd
from quorumshift_rehearsal.security import find_openssl
from quorumshift_rehearsal.service.node import (
    BEHAVIOURS,
    CLIENT_PORT,
    CONTRACTS,
    EXTENDED,
    LAST_SECONDS_VARIABLE,
    NETWORK_VARIABLE,
    PEER_PORT,
)
from quorumshift_rehearsal.service.peer_files import FOLDER
from quorumshift_rehearsal.stock.base import Image

DEFAULT_MODULE = "quorumshift_rehearsal.service"
NEW_TAG = "v2"
"""The tag of version 2, the new image that a rehearsal deploys."""
VERSION = "QUORUMSHIFT_IMAGE_VERSION"
"""An environment variable that every image sets: 1 for the old version, and 2 for the new one."""
_ONE_PROCESSOR = {"GOMAXPROCS": "1"}
"""Six etcd processes share a laptop's processors, so more threads would only add latency."""
_PATH_FOLDERS = ("usr/local/sbin", "usr/local/bin", "usr/sbin", "usr/bin", "sbin", "bin")
_STOCK_ETCD_SCRIPT = f"""
import json, os, urllib.request
task = json.load(urllib.request.urlopen(os.environ["ECS_CONTAINER_METADATA_URI_V4"]))
url = "http://" + task["Networks"][0]["IPv4Addresses"][0]
listen = [f"--listen-client-urls={{url}}:{CLIENT_PORT}", f"--listen-peer-urls={{url}}:{PEER_PORT}"]
os.execvp("etcd", ["etcd", *listen])
"""
"""Starts etcd on its task's address. On AWS it would listen on all addresses, but here the tasks
share one machine."""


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
    """Push the image of a sample service that runs as a Python module, and return its reference
    with the digest.

    ``behaviour`` selects a simulated fault, and ``contract`` the membership API. An unknown value
    of either raises ``ValueError``. ``last_seconds`` is how long a voter keeps running after
    SIGTERM, in real seconds.
    """
    for label, value, choices in (
        ("behaviour", behaviour, BEHAVIOURS),
        ("contract", contract, CONTRACTS),
    ):
        if value not in choices:
            raise ValueError(f"unknown {label} {value!r}; choose one of {', '.join(choices)}")
    environment = {
        VERSION: version,
        "QUORUMSHIFT_IMAGE_BEHAVIOUR": behaviour,
        "QUORUMSHIFT_IMAGE_CONTRACT": contract,
        LAST_SECONDS_VARIABLE: str(last_seconds),
        NETWORK_VARIABLE: str(world.directory / FOLDER),
        **prepare_etcd_environment(world.directory),
    }
    return images.push(world, repository, tag, module, environment)


def prepare_etcd_environment(directory: Path) -> dict[str, str]:
    """Link the etcd binaries under ``directory``, and return environment variables that put them on
    a task's PATH."""
    folder = directory / "etcd-bin"
    for name, file in find_etcd().files.items():
        _ensure_symlink(folder / name, file)
    return {"PATH": os.pathsep.join([str(folder), *os.get_exec_path()]), **_ONE_PROCESSOR}


def push_launcher(
    world: World, repository: str, tag: str, version: str, dockerfile: Path | None
) -> str:
    """Push an image with the files that ``dockerfile`` copies. If it's ``None``, use the Dockerfile
    that ``init`` writes. Raises ``CannotStart``."""
    if dockerfile is None:
        dockerfile = world.directory / "starter" / starter.DOCKERFILE
        dockerfile.parent.mkdir(exist_ok=True)
        for name, content in starter.build_files("etcd", "sample").items():
            dockerfile.with_name(name).write_bytes(content)
    root = world.directory / f"image-{version}"
    layout = read_dockerfile(dockerfile, find_etcd().files)
    layout.write(root)
    # The PATH has only the image's files, and a Python outside the rehearsal's virtual environment.
    _ensure_symlink(root / "usr/local/bin/python3", Path(sys.executable).resolve())
    if openssl := find_openssl():  # the base image has it too
        _ensure_symlink(root / "usr/bin/openssl", Path(openssl))
    path = os.pathsep.join(str(root / folder) for folder in _PATH_FOLDERS)
    simulated = _ONE_PROCESSOR | build_loopback_tls_variables()
    environment = {**simulated, **layout.environment, "PATH": path, VERSION: version}
    entrypoint = [
        layout.relocate_argument(root, word) for word in (*layout.entrypoint, *layout.command)
    ]
    return images.push_program(world, repository, tag, entrypoint, environment)


def push_stock_etcd(world: World, repository: str, tag: str, version: str) -> str:
    """Push an image of unmodified etcd, which is configured by the task's ``ETCD_…`` variables.
    Without user namespaces, it runs a copy that is patched to resolve Cloud Map names."""
    environment = {**prepare_etcd_environment(world.directory), VERSION: version}
    if not relocation.can_mount():
        copy = world.directory / RELOCATED / "etcd"
        if not copy.exists():
            relocation.relocate_go_program(find_etcd().files["etcd"], copy)
        environment |= {
            "PATH": f"{copy.parent}{os.pathsep}{environment['PATH']}",
            **relocation.GO_RESOLVER,
        }
    return images.push_program(
        world, repository, tag, (sys.executable, "-ISc", _STOCK_ETCD_SCRIPT), environment
    )


def push_stock(world: World, repository: str, tag: str, version: str, image: Image) -> str:
    """Push the image of an unmodified server from the ``stock`` package."""
    environment = {**_ONE_PROCESSOR, **image.environment, VERSION: version}
    return images.push_program(world, repository, tag, image.entrypoint, environment)


def push_command(
    world: World, repository: str, tag: str, version: str, command: Sequence[str]
) -> str:
    """Push an image that runs ``command``, with this machine's PATH."""
    environment = {"PATH": prepare_etcd_environment(world.directory)["PATH"], VERSION: version}
    return images.push_program(world, repository, tag, command, environment)


def _ensure_symlink(link: Path, target: Path) -> None:
    link.parent.mkdir(parents=True, exist_ok=True)
    if not link.is_symlink():
        link.symlink_to(target)
