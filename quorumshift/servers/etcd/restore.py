"""The steps that restore etcd from a snapshot (etcd's operations guide, "Disaster recovery")."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from typing import Any

from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.servers.restore import FILE, Target

_NAME, _CLUSTER, _URLS = "name", "initial-cluster", "initial-advertise-peer-urls"
_IDENTITY = (_NAME, _CLUSTER, _URLS)
_TOKEN, _DATA, _WAL = "initial-cluster-token", "data-dir", "wal-dir"
_CLIENTS = ManualStep(
    "Restart any clients that watch or cache keys, because etcd is now at an earlier revision."
)
# The restore compares a member's advertised URLs with its entries in --initial-cluster. Since 3.5.6
# it resolves them only if their texts differ (`urlsEqual` in etcd's `pkg/netutil/netutil.go`).
_CHECK_TOOL = ManualStep(
    "Download etcdutl for your etcd minor version from https://github.com/etcd-io/etcd/releases. "
    "Use at least 3.5.6, even if your etcd is older: earlier versions fail because a stopped "
    "node's name does not resolve. Run this on the machine where you will restore, and continue "
    "only if it prints a version.",
    (r"etcdutl version | grep '^etcdutl' | grep -v ' 3\.5\.[0-5]$'",),
)


def steps(target: Target) -> list[ManualStep]:
    """Each member gets a new data directory while none runs."""
    if not target.containers:
        text = (
            "In one new task, download the snapshot and run this command, then start etcd as the "
            "only member. The other tasks will join it."
        )
        return [ManualStep(text, _commands({}, target.stamp)), _CLIENTS]
    on_volumes = (
        ManualStep(
            f"Mount the volume for {service} at the same path as in its task, then run this as "
            f"root in the directory that contains {FILE}. The command moves the old data aside. "
            "Continue only if it succeeds.",
            _commands(container, target.stamp),
        )
        for service, container in target.containers.items()
    )
    return [_CHECK_TOOL, target.stop, *on_volumes, target.start, _CLIENTS]


def _commands(container: Mapping[str, Any], stamp: str) -> tuple[str, ...]:
    """Return one chain of commands, which moves nothing unless the restore has worked. The data
    directory itself stays, because it may be the mount point."""
    given = _options(container)
    if urls := _listed_urls(given):
        given[_URLS] = urls
    data = _word(_DATA, given)
    new = f"{data}/restored-{stamp}"
    flags = (*_IDENTITY, *([_TOKEN] if _TOKEN in given else []))
    lines = [
        f"mkdir -p {data}/member &&",
        f"etcdutl snapshot restore {FILE} --data-dir {new} \\",
        *(f"  --{flag} {_word(flag, given)} \\" for flag in flags[:-1]),
        f"  --{flags[-1]} {_word(flags[-1], given)} &&",
        f"chown -R --reference={data} {new} &&",
    ]
    if _WAL in given:
        wal = _word(_WAL, given)
        lines.append(f"mkdir -p {wal} && mv {wal} {wal}-before-{stamp} &&")
        lines.append(f"mv {new}/member/wal {wal} &&")
    lines.append(f"mv {data}/member {data}/before-{stamp} &&")
    return (*lines, f"mv {new}/member {data}/member && rmdir {new}")


def _options(container: Mapping[str, Any]) -> dict[str, str]:
    """Return the options that the container sets, by flags or variables. A secret's is empty."""
    entries = (*container.get("environment", ()), *container.get("secrets", ()))
    variables = {entry["name"]: entry.get("value", "") for entry in entries}
    line = " ".join((*container.get("entryPoint", ()), *container.get("command", ())))
    options = {}
    for option in (*_IDENTITY, _TOKEN, _DATA, _WAL):
        if flag := re.search(rf"(?<!\S)--?{option}[=\s]+([^\s;]+)", line):
            options[option] = flag[1].strip("'\"")
        elif _variable(option) in variables:
            options[option] = variables[_variable(option)]
    return options


def _listed_urls(given: Mapping[str, str]) -> str:
    """Return the member's URLs as the initial cluster spells them, so that no name is resolved.
    The task may advertise its address instead. Empty: they are not known."""
    entries = (entry.partition("=") for entry in given.get(_CLUSTER, "").split(","))
    return ",".join(url for name, _, url in entries if name == given.get(_NAME))


def _word(option: str, given: Mapping[str, str]) -> str:
    """Return an option's value for a shell. If only the running task knows it, the shell takes it
    from etcd's variable, and stops if that is not set."""
    value = given.get(option, "").rstrip("/")
    is_relative = option in (_DATA, _WAL) and not value.startswith("/")
    if not value or is_relative or re.search("[$`]", value):
        source = _variable(_CLUSTER) if option == _URLS else "the task"
        return f'"${{{_variable(option)}:?set this to match {source}}}"'
    return shlex.quote(value)


def _variable(option: str) -> str:
    return f"ETCD_{option.upper().replace('-', '_')}"
