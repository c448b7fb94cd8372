"""Finds the versions and settings with which a deployment of Consul or Nomad goes wrong.

Both allow an upgrade by at most two releases, such as from 1.9 to 1.11 (Consul, "Upgrade
instructions"; Nomad's upgrade guide). Nomad supports no downgrade, and Consul is held to the same.

A ``Finding`` with a fix blocks the deployment, unless it's marked ``unsure``.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from http import HTTPStatus
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.policy import Finding
from quorumshift.domain.ecs.task_definitions import Container
from quorumshift.domain.text import comma_list
from quorumshift.domain.version_numbers import Version, format_version, parse_version

if TYPE_CHECKING:
    from quorumshift.adapters.http import JsonResponse
    from quorumshift_guard.servers.autopilot import AutopilotKind
    from quorumshift_guard.servers.autopilot.nodes import Agent

_MAX_MINOR_VERSION_STEP = 2
_MIN_BOOTSTRAP_EXPECT = 3
_BOOTSTRAP_EXPECT = re.compile(r"bootstrap[-_]expect\W+(\d+)", re.IGNORECASE)
_SINGLE_NODE_OPTION = re.compile(
    r"(?<!\S)--?(bootstrap|dev)(=true)?(?!\S)|\bbootstrap\"?\s*[:=]\s*true"
)
_OWN_CLUSTER = "so new tasks could form a separate cluster"
_EXPECT_ALL = "set bootstrap_expect to the cluster size on every server"
UNBLOCK = "remove the path from http_config.block_endpoints"
_RESTRICTIONS = {
    "Endpoint is blocked": UNBLOCK,
    "Access is restricted": "add the caller's subnet to http_config.allow_write_http_from",
    "too many concurrent connections": "raise limits.http_max_conns_per_client",
    "rate limit exceeded": "raise limits.request_limits",
}
"""Maps a phrase in an error response to its fix. No ACL token would avoid these errors."""


def are_too_far_apart(version: Version, other: Version) -> bool:
    """Whether two versions are known to be too far apart to run in one cluster."""
    return version[0] == other[0] and abs(version[1] - other[1]) > _MAX_MINOR_VERSION_STEP


def judge_container(
    kind: AutopilotKind, container: Container, serving: Container
) -> Iterator[Finding]:
    """Check a container definition for an unsupported version change, and for bootstrap options
    that could start a separate cluster. Files inside the image can't be checked.

    ``serving`` is the container definition that it replaces.
    """
    if version := _parse_official_version(kind, container):
        yield _check_version_change(
            kind, version, _parse_official_version(kind, serving) or version
        )
    variables = (f"{name}={value}" for name, value in container.environment.items())
    text = " ".join((container.command, *variables))
    if single_node_option := _SINGLE_NODE_OPTION.search(text):
        fix = f"remove that option, and {_EXPECT_ALL}"
        yield Finding(
            "bootstrap", f"the container sets {single_node_option[0]}, {_OWN_CLUSTER}", fix
        )
    elif low_counts := [
        n for n in map(int, _BOOTSTRAP_EXPECT.findall(text)) if 0 < n < _MIN_BOOTSTRAP_EXPECT
    ]:
        yield Finding(
            "bootstrap", f"bootstrap_expect is {low_counts[0]}, {_OWN_CLUSTER}", _EXPECT_ALL
        )


def _parse_official_version(kind: AutopilotKind, container: Container) -> Version:
    """Return the version in an official image's tag. Other images may have their own numbering."""
    official = rf"(?:(?:.*/)?(?:hashicorp|library)/)?{kind.name}:(.+)"
    match = re.fullmatch(official, container.image)
    return parse_version(match[1]) if match else ()


def _check_version_change(kind: AutopilotKind, new: Version, old: Version) -> Finding:
    """Check that ``new`` may replace ``old``. A finding without a fix means that it may."""
    summary = f"{kind.title} {format_version(new)}" + (
        "" if new == old else f" (from {format_version(old)})"
    )
    notes = "read HashiCorp's upgrade notes for both versions"
    if new < kind.oldest:
        return Finding("version", summary, f"use {format_version(kind.oldest)} or later")
    if new[:2] < old[:2]:
        fix = "restore a snapshot of the older version into a new cluster instead"
        return Finding("version", f"{summary} is a downgrade", fix)
    if are_too_far_apart(new, old):
        fix = f"deploy {old[0]}.{old[1] + _MAX_MINOR_VERSION_STEP} first"
        return Finding("version", f"{summary} is a jump of more than two releases", fix)
    is_patch_downgrade = new < old[: len(new)]
    if new[0] != old[0] or is_patch_downgrade:
        return Finding(
            "version", f"{summary} may not be a supported version change", notes, unsure=True
        )
    return Finding("version", summary)


def find_agent_warnings(kind: AutopilotKind, agents: Sequence[Agent]) -> dict[str, str]:
    """Map each risky setting of the running servers to its fix. These problems don't block a
    deployment, because only a deployment can fix them."""
    fixes = {}
    # `agent.expects` is the server's bootstrap_expect: 1 with bootstrap, and 0 with neither.
    min_expect = max(_MIN_BOOTSTRAP_EXPECT, len(agents) / 2)
    if low_expect := [agent.address for agent in agents if 0 < agent.expects < min_expect]:
        problem = (
            f"bootstrap or a low bootstrap_expect is set on {comma_list(low_expect)}, "
            f"{_OWN_CLUSTER}"
        )
        fixes[problem] = _EXPECT_ALL
    if not_leaving := [agent.address for agent in agents if not agent.leaves]:
        fixes[f"leave_on_terminate is disabled on {comma_list(not_leaving)}"] = (
            "enable leave_on_terminate. Otherwise a stopped server remains a voter, and its "
            "replacement cannot join the gossip pool under the same name for up to two minutes"
        )
    if keyless := [agent.address for agent in agents if agent.version < kind.whole_snapshots_from]:
        problem = (
            f"snapshots from {comma_list(keyless)} do not include the keyring that encrypts "
            "variables"
        )
        fixes[problem] = (
            f"upgrade to {format_version(kind.whole_snapshots_from)} or later. "
            "Until then, back up the "
            "server/keystore directory, which is needed to read restored variables"
        )
    versions = sorted({agent.version for agent in agents})
    if len(versions) > 1:
        problem = f"the servers run different versions: {comma_list(map(format_version, versions))}"
        fixes[problem] = "finish this upgrade before starting another"
    return fixes


def suggest_restriction_fix(response: JsonResponse) -> str:
    """Return the fix if a server rejected a request because of an option other than its ACLs.
    Otherwise, return an empty string."""
    if response.status < HTTPStatus.BAD_REQUEST:
        return ""
    return next((fix for phrase, fix in _RESTRICTIONS.items() if phrase in response.message), "")


def find_blocked_paths(agent: Agent, paths: Iterable[str]) -> list[str]:
    """Return the paths that the server's ``block_endpoints`` option rejects, with the ``/v1/``
    prefix and without queries or placeholders."""
    full_paths = (f"/v1/{re.split('[?{]', path)[0]}" for path in paths)
    return [path for path in full_paths if path.startswith(agent.blocks)]
