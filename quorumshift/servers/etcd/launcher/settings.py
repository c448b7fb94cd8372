"""Checks the etcd binary and the user's settings when the task starts.

etcd itself starts only once the task is a member. By then, a blue/green deployment has already
moved the traffic.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import re
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from quorumshift.launcher.task import LaunchError, run_tool, spawn, stop_process
from quorumshift.servers.etcd import experimental
from quorumshift.servers.etcd.launcher.security import TOKEN_KEY

MIN_VERSION = (3, 5)
"""The first version in which a quorum confirms the member list."""
_RESERVED_OPTIONS = re.compile(
    "name|(data|wal)-dir|listen-(client|peer)-urls|advertise-client-urls|initial-advertise-peer-urls"
    r"|initial-cluster.*|force-new-cluster|config-file|discovery.*|enable-grpc-gateway|proxy"
    r"|(peer-)?(cert-file|key-file|trusted-ca-file|auto-tls)"
)
_RESERVED_IF_SECURE = ("auth-token", "bcrypt-cost")
_READ_WITHOUT_A_FLAG = ("ETCD_CLIENT_DEBUG", "ETCD_UNSUPPORTED_ARCH", "ETCD_VERIFY")
"""etcd uses these variables, although it logs that it doesn't recognize them."""
_TRIAL_ERROR = "couldn't find local name"
_TRIAL_SECONDS = 20.0


def parse_version_output(text: str) -> tuple[int, ...]:
    """Parse the output of ``etcd --version``. Return an empty tuple if it contains no version."""
    match = re.search(r"etcd Version: (\d+)\.(\d+)\.(\d+)", text)
    return tuple(map(int, match.groups())) if match else ()


def find_setting(
    name: str, options: Sequence[str], environment: Mapping[str, str] = os.environ
) -> str:
    """Return the user's value for one of etcd's flags, from the flag or its variable, or an empty
    string. A flag without a value is ``true``."""
    for option, following in itertools.pairwise([*options, "-"]):
        flag, _, value = option.partition("=")
        if flag in (f"-{name}", f"--{name}"):
            return value or ("true" if following.startswith("-") else following)
    return environment.get(f"ETCD_{name.upper().replace('-', '_')}", "")


async def check_etcd_setup(
    options: Sequence[str], environment: Mapping[str, str] = os.environ
) -> str:
    """Check the etcd binary and the user's settings, and return etcd's version.

    Raises :class:`LaunchError` if etcd can't run or is too old, or if the user sets an option that
    the launcher manages, or that etcd would ignore or reject.
    """
    _refuse_reserved_options(options, environment)
    # This validates the options too: etcd rejects unknown ones before it prints its version.
    version = parse_version_output(await run_tool("etcd", *options, "--version"))
    version_text = ".".join(map(str, version)) or "(unknown version)"
    if version < MIN_VERSION:
        raise LaunchError(f"etcd {version_text} is too old. Use 3.5 or later in the image")
    ignored = experimental.list_experimental(environment)
    if ignored and version >= experimental.REMOVED_IN:
        replacements = "; ".join(map(experimental.describe_replacement, ignored))
        raise LaunchError(
            f"etcd {version_text} ignores experimental variables. In the container's settings, "
            + replacements
        )
    if options or any(name.startswith("ETCD_") for name in environment):
        _refuse_bad_settings(await _start_trial(options), version_text)
    return version_text


def _refuse_reserved_options(options: Sequence[str], environment: Mapping[str, str]) -> None:
    option_by_spelling = {
        flag: flag.lstrip("-").partition("=")[0] for flag in options if flag.startswith("-")
    }
    for name in environment:
        if name.startswith("ETCD_"):
            option_by_spelling[name] = name.removeprefix("ETCD_").lower().replace("_", "-")
    also_reserved = _RESERVED_IF_SECURE if TOKEN_KEY in environment else ()
    for spelling, option in option_by_spelling.items():
        if _RESERVED_OPTIONS.fullmatch(option) or option in also_reserved:
            raise LaunchError(
                f"{spelling.partition('=')[0]} is managed by the launcher. Remove it from the "
                "container's settings"
            )


async def _start_trial(options: Sequence[str]) -> str:
    """Start etcd with the user's settings in a cluster that doesn't list it, and return its output.

    etcd notices that only after it has read every setting, and exits. The output must never be
    logged, because it has the value of each unknown variable, which may be a password.
    """
    with tempfile.TemporaryDirectory(dir=".") as folder:
        url = "http://127.0.0.1:0"
        flags = (
            f"--data-dir={folder}",
            f"--listen-client-urls={url}",
            f"--advertise-client-urls={url}",
            f"--listen-peer-urls={url}",
            f"--initial-cluster=another={url}",
            "--name=trial",
        )
        streams = {"stdout": asyncio.subprocess.PIPE, "stderr": asyncio.subprocess.STDOUT}
        etcd = await spawn(["etcd", *flags, *options], **streams)
        try:
            output, _ = await asyncio.wait_for(etcd.communicate(), _TRIAL_SECONDS)
        except TimeoutError:
            raise LaunchError("etcd did not finish reading its settings") from None
        finally:
            await stop_process(etcd, 0)
    return output.decode(errors="replace")


def _refuse_bad_settings(trial_output: str, version: str) -> None:
    entries = list(_parse_log(trial_output))
    unused = (
        entry["environment-variable"].partition("=")
        for entry in entries
        if entry.get("msg") == "unrecognized environment variable"
    )
    # etcd also lists its own variables if they're empty.
    unknown = [name for name, _, value in unused if value and name not in _READ_WITHOUT_A_FLAG]
    if unknown:
        raise LaunchError(
            f"etcd {version} has no setting for {', '.join(unknown)}, and would ignore it and log "
            "its value. Correct the name (see `etcd --help`), or remove it from the container's "
            "settings"
        )
    # If the user has sent etcd's log elsewhere, the last error may be missing.
    errors = [str(entry["error"]) for entry in entries if entry.get("error")]
    if errors and _TRIAL_ERROR not in trial_output:
        raise LaunchError(
            f"etcd {version} rejects its settings: {errors[-1]}. Correct the container's ETCD_* "
            "variables or its command"
        )


def _parse_log(output: str) -> Iterator[dict[str, Any]]:
    for line in output.splitlines():
        if line.startswith('{"level":'):
            yield json.loads(line)
