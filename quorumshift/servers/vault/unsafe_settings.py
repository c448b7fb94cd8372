"""Finds the traps that show in the definition of Vault's container.

Its configuration shows only if it is in ``VAULT_LOCAL_CONFIG``, and its version only in the tag of
an official image. What does not show here is refused when the node runs (``control``).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from quorumshift.domain.cluster.policy import Finding
from quorumshift.servers.vault.versions import SUPPORTED, is_older, is_supported, parse

Json = Mapping[str, Any]
_OFFICIAL = re.compile(r"(?:^|/)hashicorp/vault:([^@]+)")
_REDACTS_VERSION = re.compile(r"redact_version\W+true")
_HEALTH = re.compile(r"sys/health\S*")
_ALWAYS_200 = "standbyok=true&sealedcode=200&uninitcode=200&haunhealthycode=200"
_TOLERANT = {"standbyok|standbycode": "on standby nodes", "sealedcode": "while a node is sealed"}
"""A parameter of ``sys/health`` → when the check fails without it."""


def judge(container: Json, serving: Json) -> Iterator[Finding]:
    """See ``ServerKind.judge_container``."""
    version, before = _version(container), _version(serving)
    if version and not is_supported(version):
        yield Finding("version", f"Vault {version}", f"use a supported version ({SUPPORTED})")
    elif is_older(version, before):
        fix = (
            f"Vault must not fail over to an older version. Deploy {before} or later, or restore "
            "a snapshot into a new cluster (docs/servers/vault.md)"
        )
        yield Finding("version", f"Vault {version} would replace {before}", fix)
    command = container.get("command") or ()
    if "-dev" in command or (version and not command and not container.get("entryPoint")):
        seen = "the container starts a dev server, which keeps its data only in memory"
        yield Finding("command", seen, 'set the command to ["server"]')
    variables = {one["name"]: one.get("value", "") for one in container.get("environment") or ()}
    if "retry_join" in variables.get("VAULT_LOCAL_CONFIG", ""):
        fix = (
            "remove retry_join if you use managed membership, because a node that joins "
            "automatically becomes a voter before its version is checked"
        )
        yield Finding("retry_join", "set in VAULT_LOCAL_CONFIG", fix, unsure=True)
    if _REDACTS_VERSION.search(variables.get("VAULT_LOCAL_CONFIG", "")):
        fix = (
            "do not set redact_version on the raft.port listener, because a node that hides its "
            "version counts as unhealthy"
        )
        yield Finding("redact_version", "set in VAULT_LOCAL_CONFIG", fix, unsure=True)
    yield from _judge_health(" ".join((container.get("healthCheck") or {}).get("command") or ()))


def _version(container: Json) -> str:
    found = _OFFICIAL.search(container.get("image", ""))
    return found[1] if found and parse(found[1]) else ""


def _judge_health(command: str) -> Iterator[Finding]:
    """ECS stops an unhealthy task even if it is locked, and a new one must be healthy to join."""
    fails = []
    if found := _HEALTH.search(command):
        fails = [when for name, when in _TOLERANT.items() if not re.search(name, found[0])]
    elif re.search(r"\bvault status\s*($|\|\| exit 1)", command):  # it exits with 2
        fails = [_TOLERANT["sealedcode"]]
    if fails:
        fix = f"use /v1/sys/health?{_ALWAYS_200} as the health check"
        yield Finding("health check", f"the check fails {' and '.join(fails)}", fix, unsure=True)
