"""Finds the gaps in a guard: those of every engine, and those that only it can have."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from quorumshift.domain.recovery.gaps import ProtectionGap, find_gaps, first_expiry
from quorumshift.domain.text import and_list
from quorumshift.guard.decisions.advice import what_to_do, with_advice
from quorumshift.guard.decisions.identity import GROWN
from quorumshift.guard.decisions.node_history import why_locks_run_out
from quorumshift.guard.model.observation import GuardSettings, Observation

_HELD = "held-"
_ON_PURPOSE = ", or set cluster.may_scale_to_zero if you can afford to lose the data"


def gaps_of(observation: Observation, limits: GuardSettings) -> Iterator[ProtectionGap]:
    """Yield what one observation shows. An election may look like a gap."""
    cluster = observation.facts.observation
    if observation.missing:
        yield ProtectionGap(
            "service-missing",
            f"ECS service {and_list(observation.missing)} no longer exists. If it was replaced, "
            "the new service is not protected",
            "update cluster.services or names.service with the current service names and redeploy "
            "the stack",
        )
    if cluster.unsupported:
        cause = " ".join(cluster.unsupported).rstrip(". ")
        yield ProtectionGap("unsupported", cause, "run `quorumshift status`")
    yield from gaps_of_growth(observation)
    for gap in find_gaps(cluster, observation.facts.policy) if observation.services else ():
        to_zero = gap.code == "too-few-tasks" and not cluster.desired
        fix = gap.fix + _ON_PURPOSE if to_zero else gap.fix
        yield with_advice(replace(gap, fix=fix), what_to_do(observation, limits))


def gaps_of_growth(observation: Observation) -> Iterator[ProtectionGap]:
    """Yield the gap of voters that belong to no guarded service."""
    if observation.outsiders:
        cause = f"Voter {and_list(observation.outsiders)} does not belong to a guarded service"
        yield ProtectionGap("unguarded-voters", f"{cause}, so it is not locked", GROWN)


def is_hold(gap: ProtectionGap) -> bool:
    """Whether it only reminds of a hold. The voters are still locked, so that pages nobody."""
    return gap.code.startswith(_HELD)


def gaps_of_hold(observation: Observation, limits: GuardSettings) -> Iterator[ProtectionGap]:
    """Yield a hold, and its locks that run out."""
    if not (record := observation.held) or (
        record.frozen and not observation.frozen
    ):  # that one goes on now
        return
    ways = what_to_do(observation, limits)
    expiry = first_expiry(observation.facts.observation)
    cause = f"Deployment {record.id} is held: {record.message.rstrip('. ')}"
    yield ProtectionGap(f"{_HELD}{record.id}", f"{cause}. {observation.health.rstrip('.')}", ways)
    if why := why_locks_run_out(observation):  # its code is new each hour, and so is its message
        yield ProtectionGap(f"locks-run-out-{observation.at // 3600:.0f}", why, ways, expiry)
