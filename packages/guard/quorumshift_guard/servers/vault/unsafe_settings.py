"""Finds unsafe settings in Vault's container definition.

The configuration is visible only if it's in ``VAULT_LOCAL_CONFIG``, and the version only in an
official image's tag. Problems that aren't visible here are left to ``control``, once the node runs.

A ``Finding`` with a fix blocks the deployment, unless it's marked ``unsure``.
"""

import re
from collections.abc import Iterator

from quorumshift.domain.cluster.policy import Finding
from quorumshift.domain.ecs.task_definitions import Container
from quorumshift.domain.version_numbers import parse_version
from quorumshift_guard.servers.vault.versions import SUPPORTED, is_older, is_supported

_OFFICIAL = re.compile(r"(?:^|/)hashicorp/vault:([^@]+)")
_REDACTS_VERSION = re.compile(r"redact_version\W+true")
_HEALTH = re.compile(r"sys/health\S*")
_ALWAYS_200 = "standbyok=true&sealedcode=200&uninitcode=200&haunhealthycode=200"
_FAILS_WITHOUT_PARAMETER = {
    "standbyok|standbycode": "on standby nodes",
    "sealedcode": "while a node is sealed",
}
"""Maps a parameter of ``sys/health`` to when the health check fails without it."""


def check_container(container: Container, serving: Container) -> Iterator[Finding]:
    """Yield the problems with a container's version, command, configuration and health check.
    ``serving`` is the container definition that it replaces."""
    version, old_version = _parse_official_version(container), _parse_official_version(serving)
    if version and not is_supported(version):
        yield Finding("version", f"Vault {version}", f"use a supported version ({SUPPORTED})")
    elif is_older(version, old_version):
        fix = (
            f"Vault must not fail over to an older version. Deploy {old_version} or later, or "
            "restore a snapshot into a new cluster (docs/servers/vault.md)"
        )
        yield Finding("version", f"Vault {version} would replace {old_version}", fix)
    command = container.described.get("command") or ()
    # The official image, the only one with a known version, runs a dev server by default.
    if "-dev" in command or (version and not container.command):
        problem = "the container starts a dev server, which keeps its data only in memory"
        yield Finding("command", problem, 'set the command to ["server"]')
    configuration = container.environment.get("VAULT_LOCAL_CONFIG", "")
    if "retry_join" in configuration:
        fix = (
            "remove retry_join if you use managed membership, because a node that joins "
            "automatically becomes a voter before its version is checked"
        )
        yield Finding("retry_join", "set in VAULT_LOCAL_CONFIG", fix, unsure=True)
    if _REDACTS_VERSION.search(configuration):
        fix = (
            "do not set redact_version on the raft.port listener, because a node that hides its "
            "version counts as unhealthy"
        )
        yield Finding("redact_version", "set in VAULT_LOCAL_CONFIG", fix, unsure=True)
    yield from _check_health_command(container.health_command)


def _parse_official_version(container: Container) -> str:
    match = _OFFICIAL.search(container.image)
    return match[1] if match and parse_version(match[1]) else ""


def _check_health_command(command: str) -> Iterator[Finding]:
    """Warn if the health check fails on a standby or a sealed node. ECS stops an unhealthy task
    even if it's locked, and a new task must be healthy to join."""
    failure_cases = []
    if match := _HEALTH.search(command):
        failure_cases = [
            when for name, when in _FAILS_WITHOUT_PARAMETER.items() if not re.search(name, match[0])
        ]
    elif re.search(r"\bvault status\s*($|\|\| exit 1)", command):  # it exits with 2
        failure_cases = [_FAILS_WITHOUT_PARAMETER["sealedcode"]]
    if failure_cases:
        fix = f"use /v1/sys/health?{_ALWAYS_200} as the health check"
        yield Finding(
            "health check", f"the check fails {' and '.join(failure_cases)}", fix, unsure=True
        )
