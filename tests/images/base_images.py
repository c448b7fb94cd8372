"""Assembles stand-ins for the etcd starter's base images, so that the tests pull nothing."""

import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

from quorumshift_rehearsal.programs.etcd import find_etcd


def add_base_images(builder, dockerfile):
    """Store this machine's etcd and Python under the names in the Dockerfile's FROM lines."""
    names = re.findall(r"^FROM (\S+)", dockerfile.read_text(), re.MULTILINE)
    for name, add_files in zip(names, (_add_etcd, _add_python), strict=True):
        container = builder.run("from", "scratch")
        add_files(Path(builder.run("mount", container)))
        builder.run("config", "--env", "PATH=/usr/local/bin:/usr/bin:/bin", container)
        builder.run("commit", "--quiet", "--rm", container, name)


def _add_etcd(root):
    for name, file in find_etcd().files.items():
        _copy(file, root, f"/usr/local/bin/{name}")


def _add_python(root):
    python = Path(sys.executable).resolve()
    library = Path(sysconfig.get_path("stdlib"))
    unused = shutil.ignore_patterns("test", "config-*", "*-packages", "sitecustomize.*")
    shutil.copytree(library, root / library.relative_to("/"), ignore=unused)
    programs = [python, "/bin/sh", "/usr/bin/env", "/usr/bin/install"]
    linked = subprocess.check_output(["ldd", *programs, *library.glob("lib-dynload/*.so")])
    for file in {*programs, *re.findall(r"(/\S+) \(0x", linked.decode())}:
        _copy(file, root, file)
    (root / "usr/local/bin").mkdir(parents=True, exist_ok=True)
    (root / "usr/local/bin/python3").symlink_to(python)
    (root / "tmp").mkdir(exist_ok=True)
    (root / "tmp").chmod(0o1777)


def _copy(file, root, path):
    target = root / Path(path).relative_to("/")
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(file, target)
