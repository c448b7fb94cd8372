"""The steps that restore etcd from a snapshot (etcd's operations guide, "Disaster recovery")."""

import re
import shlex
from collections.abc import Mapping

from quorumshift.domain.ecs.task_definitions import Container, parse_container
from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.servers.etcd.restored_revisions import LONG_REVISIONS, choose_revision_bump
from quorumshift.servers.restore import SNAPSHOT_FILE, RestoreTarget

_NAME, _CLUSTER, _URLS = "name", "initial-cluster", "initial-advertise-peer-urls"
_IDENTITY = (_NAME, _CLUSTER, _URLS)
_DATA, _WAL = "data-dir", "wal-dir"
_RESTART_CLIENTS = ManualStep(
    "Restart your clients, because their watches, locks and login tokens belong to the old cluster."
)
_CHECK_TOOL = ManualStep(
    "Download etcdutl for your etcd minor version from https://github.com/etcd-io/etcd/releases. "
    "Use at least 3.5.10, even if your etcd is older: earlier versions can't raise the revision. "
    "Run this on the machine where you will restore, and continue only if it prints a version.",
    (r"etcdutl version | grep '^etcdutl' | grep -v ' 3\.5\.[0-9]$'",),
)


def steps(target: RestoreTarget) -> list[ManualStep]:
    """List the manual steps that restore the cluster.

    With managed membership, one node is restored and the others join it. With static membership,
    all nodes are stopped, and each gets a new data directory.
    """
    if not target.containers:  # managed membership
        text = (
            "In one new task, download the snapshot and run this command, then start etcd as the "
            "only member. The other tasks will join it."
        )
        return [
            _CHECK_TOOL,
            ManualStep(text, _build_restore_commands(Container(), target)),
            _RESTART_CLIENTS,
        ]
    restore_steps = (
        ManualStep(
            f"Mount the volume for {service} at the same path as in its task, then run this as "
            f"root in the directory that contains {SNAPSHOT_FILE}. "
            "The command moves the old data aside. "
            "Continue only if it succeeds.",
            _build_restore_commands(parse_container(container), target),
        )
        for service, container in target.containers.items()
    )
    return [_CHECK_TOOL, target.stop, *restore_steps, target.start, _RESTART_CLIENTS]


def _build_restore_commands(container: Container, target: RestoreTarget) -> tuple[str, ...]:
    """Return one chain of commands, which moves nothing unless the restore has worked. The data
    directory itself stays, because it may be the mount point.

    Every node gets the same new revision and cluster token. The token changes the cluster's ID.
    """
    stamp = target.stamp
    options = _read_etcd_options(container)
    if urls := _find_own_peer_urls(options):
        options[_URLS] = urls
    data_dir = _format_shell_value(_DATA, options)
    restored_dir = f"{data_dir}/restored-{stamp}"
    lines = [
        f"revision=$(etcdutl snapshot status {SNAPSHOT_FILE} --write-out json |",
        r"""  sed 's/.*"revision":\([0-9]*\).*/\1/') &&""",
        f"mkdir -p {data_dir}/member &&",
        f"etcdutl snapshot restore {SNAPSHOT_FILE} --data-dir {restored_dir} \\",
        f"  --initial-cluster-token restored-{stamp} --mark-compacted \\",
        f"  --bump-revision {_format_revision_bump(target.now)} \\",
        *(f"  --{flag} {_format_shell_value(flag, options)} \\" for flag in _IDENTITY[:-1]),
        f"  --{_URLS} {_format_shell_value(_URLS, options)} &&",
        f"chown -R --reference={data_dir} {restored_dir} &&",
    ]
    if _WAL in options:
        wal = _format_shell_value(_WAL, options)
        lines.append(f"mkdir -p {wal} && mv {wal} {wal}-before-{stamp} &&")
        lines.append(f"mv {restored_dir}/member/wal {wal} &&")
    lines.append(f"mv {data_dir}/member {data_dir}/before-{stamp} &&")
    return (*lines, f"mv {restored_dir}/member {data_dir}/member && rmdir {restored_dir}")


def _format_revision_bump(now: float) -> str:
    """Return ``choose_revision_bump`` as shell arithmetic on the snapshot's ``$revision``. The
    clock is read here, so that every node computes the same value."""
    clock, long_clock = choose_revision_bump(0, now), choose_revision_bump(0, now, LONG_REVISIONS)
    return (
        f"$((revision < {clock} ? {clock} - revision : revision < {LONG_REVISIONS} ? "
        f"{choose_revision_bump(clock, now)} : {long_clock} - revision))"
    )


def _read_etcd_options(container: Container) -> dict[str, str]:
    """Return the restore-related etcd options that the container sets through flags or variables.
    An option that comes from a secret has an empty value."""
    variables = {**container.environment, **dict.fromkeys(container.secrets, "")}
    options = {}
    for option in (*_IDENTITY, _DATA, _WAL):
        if flag := re.search(rf"(?<!\S)--?{option}[=\s]+([^\s;]+)", container.command):
            options[option] = flag[1].strip("'\"")
        elif _to_variable_name(option) in variables:
            options[option] = variables[_to_variable_name(option)]
    return options


def _find_own_peer_urls(options: Mapping[str, str]) -> str:
    """Return the member's URLs from ``--initial-cluster``, or an empty string if they're unknown.

    The task may advertise its IP address instead, but identical text saves etcdutl from resolving
    names.
    """
    entries = (entry.partition("=") for entry in options.get(_CLUSTER, "").split(","))
    return ",".join(url for name, _, url in entries if name == options.get(_NAME))


def _format_shell_value(option: str, options: Mapping[str, str]) -> str:
    """Quote an option's value for the shell. If only the running task knows the value, return a
    reference to etcd's environment variable that aborts the command if the variable is unset."""
    value = options.get(option, "").rstrip("/")
    is_relative = option in (_DATA, _WAL) and not value.startswith("/")
    if not value or is_relative or re.search("[$`]", value):
        source = _to_variable_name(_CLUSTER) if option == _URLS else "the task"
        return f'"${{{_to_variable_name(option)}:?set this to match {source}}}"'
    return shlex.quote(value)


def _to_variable_name(option: str) -> str:
    return f"ETCD_{option.upper().replace('-', '_')}"
