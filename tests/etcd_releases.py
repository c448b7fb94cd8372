"""Finds the etcd releases that ``scripts/etcd`` pins and ``scripts/servers.sh`` builds."""

import os
import re
from pathlib import Path

ROOT = Path(__file__).parents[1]
CURRENT = "3.7"
"""The minor version of new starters, which the parts that need etcd use."""
PROGRAMS = ("etcd", "etcdctl", "etcdutl")


def read_pinned_version(minor=CURRENT):
    """Return the pinned release of a minor version, such as ``3.7.5``."""
    module = (ROOT / "scripts" / "etcd" / minor / "go.mod").read_text()
    return re.search(r"go\.etcd\.io/etcd/server/v3 v(\S+)", module)[1]


def find_folder(minor=CURRENT):
    """Return the folder that has the ``PROGRAMS`` of a minor version."""
    servers = Path(os.environ.get("QUORUMSHIFT_TEST_SERVERS", ROOT / ".tools" / "servers"))
    folder = servers / f"etcd-{read_pinned_version(minor)}" / "bin"
    assert folder.exists(), f"run scripts/servers.sh etcd-{minor}"
    return folder


def find_programs(minor=CURRENT):
    """Return the path of each program by its name."""
    return {name: find_folder(minor) / name for name in PROGRAMS}


def build_path(minor=CURRENT):
    """Return a PATH on which rehearsals and tests find this minor version."""
    return os.pathsep.join([str(find_folder(minor)), *os.get_exec_path()])
