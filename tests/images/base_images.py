"""Assembles stand-ins for the base images of the etcd starter and the Go example, so that the
tests pull nothing."""

import json
import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

from quorumshift_rehearsal.programs.etcd import find_etcd
from tests.servers.examples.programs import HASHICORP

_GO_FOLDERS = ("GOROOT", "GOMODCACHE", "GOCACHE")


def add_base_images(builder, dockerfile):
    """Store this machine's programs under the names in the Dockerfile's FROM lines."""
    names = re.findall(r"^FROM (\S+)", dockerfile.read_text(), re.MULTILINE)
    for name in names:
        container = builder.run("from", "scratch")
        root = Path(builder.run("mount", container))
        (root / "tmp").mkdir()
        (root / "tmp").chmod(0o1777)
        builder.run("config", "--env", "PATH=/usr/local/bin:/usr/bin:/bin", container)
        match name.rpartition("/")[2].partition(":")[0]:
            case "etcd":
                _add_etcd(root)
            case "python":
                _add_python(root)
            case "golang":
                _add_go(root, builder, container)
        builder.run("commit", "--quiet", "--rm", container, name)


def _add_etcd(root):
    for name, file in find_etcd().files.items():
        _copy(file, root, f"/usr/local/bin/{name}")


def _add_python(root):
    python = Path(sys.executable).resolve()
    library = Path(sysconfig.get_path("stdlib")).resolve()
    unused = shutil.ignore_patterns("test", "config-*", "*-packages", "sitecustomize.*")
    shutil.copytree(library, root / library.relative_to("/"), ignore=unused)
    programs = [
        python,
        "/bin/sh",
        "/bin/chmod",
        "/usr/bin/env",
        "/usr/bin/install",
        "/usr/bin/openssl",
    ]
    _add_programs(root, programs, library.glob("lib-dynload/*.so"))
    _copy("/etc/ssl/openssl.cnf", root, "/usr/lib/ssl/openssl.cnf")
    (root / "usr/local/bin").mkdir(parents=True, exist_ok=True)
    (root / "usr/local/bin/python3").symlink_to(python)


def _add_go(root, builder, container):
    """Every build mounts the toolchain and its caches, which are too large to copy."""
    _add_programs(root, ["/bin/sh"])
    folders = json.loads(subprocess.check_output(["go", "env", "-json", *_GO_FOLDERS]))
    subprocess.run(["go", "mod", "download"], cwd=HASHICORP, check=True)
    variables = folders | {"GOPROXY": "off", "PATH": f"{folders['GOROOT']}/bin:/bin"}
    builder.run(
        "config", *(f"--env={name}={value}" for name, value in variables.items()), container
    )
    builder.variables["VOLUMES"] = " ".join(f"--volume={path}:{path}" for path in folders.values())


def _add_programs(root, programs, libraries=()):
    linked = subprocess.check_output(["ldd", *programs, *libraries])
    for file in {*programs, *re.findall(r"(/\S+) \(0x", linked.decode())}:
        _copy(file, root, file)


def _copy(file, root, path):
    target = root / Path(path).relative_to("/")
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(file, target)
