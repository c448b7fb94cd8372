"""Checks for an edit that the running tasks survive, but that makes the next failure fatal.

Only a new risk is refused, so a service that already has one can still update its stacks.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from quorumshift import registry
from quorumshift.config import Configuration
from quorumshift.domain.outage_risks import (
    Outage,
    count_voters,
    describe_health_check_risk,
    quorum_depends_on_spot,
)
from quorumshift.updates.model import Edit, RunningService

_PATH, _COMMAND = "service.health_path", "service.health_command"
_HEALTH_CHECK_KEYS = (_PATH, _COMMAND, "service.health_port")
_SPOT_KEYS = (
    "raft.voters",
    "service.capacity_providers",
    "service.desired_count",
    "service.on_demand_base",
)


def list_health_checks(configuration: Configuration) -> dict[str, str]:
    """Return the health checks that the stacks give ECS, by the key that sets each one. A check is
    a command line, or a port and a path."""
    service = configuration.service
    checks = {_PATH: service.health_url} if configuration.balancer_checks_health_path else {}
    if configuration.adopt.service:  # the task definition is the team's own
        return checks
    if service.health_command:
        return checks | {_COMMAND: " ".join(service.health_command)}
    return {_PATH: service.health_url}


def check_health_check_in_outages(edit: Edit, _: RunningService) -> Iterator[str]:
    """Yield a refusal if a health check would fail in an outage that the old ones survived."""
    if _is_forced(edit, _HEALTH_CHECK_KEYS):
        return
    # ``raft.launcher`` only describes the image, so turning it on changes no health check.
    old = replace(edit.old, raft=replace(edit.old.raft, launcher=edit.new.raft.launcher))
    known = frozenset[Outage]().union(*_find_failing_outages(old).values())
    for key, outages in _find_failing_outages(edit.new).items():
        if not outages <= known:
            fix = registry.server_kind(edit.new.raft.dialect).suggest_health_check(edit.new, key)
            yield (
                f"The health check in {key} {describe_health_check_risk(outages)}. "
                f"Undo the edit, or {fix}."
            )


def _find_failing_outages(configuration: Configuration) -> dict[str, frozenset[Outage]]:
    kind = registry.server_kind(configuration.raft.dialect)
    return {
        key: kind.find_failing_outages(configuration, check) or frozenset()
        for key, check in list_health_checks(configuration).items()
    }


def check_spot(edit: Edit, _: RunningService) -> Iterator[str]:
    """Yield a refusal if the edit makes a protected environment's quorum depend on Spot."""
    is_new_risk = _depends_on_spot(edit.new) and not _depends_on_spot(edit.old)
    if is_new_risk and edit.new.environment.is_kept and not _is_forced(edit, _SPOT_KEYS):
        voters = _count_voters(edit.new)
        yield (
            f"Only {edit.new.service.on_demand_base} of the {voters} voters would be sure to run "
            "on demand. AWS can reclaim all Spot tasks at once, which would lose the quorum and "
            f"could lose the data. Undo the edit, or set service.on_demand_base to {voters}."
        )


def _depends_on_spot(configuration: Configuration) -> bool:
    service = configuration.service
    return quorum_depends_on_spot(
        service.capacity_providers, service.on_demand_base, _count_voters(configuration)
    )


def _count_voters(configuration: Configuration) -> int:
    return count_voters(configuration.raft.policy, configuration.service.desired_count)


def _is_forced(edit: Edit, keys: Iterable[str]) -> bool:
    """Whether the user has forced an edit of one of these keys."""
    return not edit.forced_keys.isdisjoint(edit.list_changed(keys))
