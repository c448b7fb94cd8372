"""Finds gaps in the guard's protection, both those common to all engines and its own."""

from collections.abc import Iterator
from dataclasses import replace

from quorumshift.domain.reconciler.gaps import ProtectionGap, find_first_lock_expiry, find_gaps
from quorumshift.domain.text import and_list
from quorumshift_guard.decisions.advice import advise_operator, with_advice
from quorumshift_guard.decisions.identity import UNGUARDED_VOTER_ADVICE
from quorumshift_guard.decisions.node_history import why_locks_run_out
from quorumshift_guard.model.observation import GuardSettings, Observation

_HELD_CODE_PREFIX = "held-"
_SCALE_TO_ZERO_HINT = ", or set cluster.may_scale_to_zero if you can afford to lose the data"


def find_guard_gaps(observation: Observation, settings: GuardSettings) -> Iterator[ProtectionGap]:
    """Yield the protection gaps in one observation. An election may briefly look like a gap."""
    cluster = observation.analysis.observation
    if observation.missing_services:
        yield ProtectionGap(
            "service-missing",
            f"ECS service {and_list(observation.missing_services)} no longer exists. "
            "If it was replaced, "
            "the new service is not protected",
            "update cluster.services or names.service with the current service names and redeploy "
            "the stack",
        )
    if cluster.unsupported and not cluster.restore:  # a restore has its own gap
        cause = " ".join(cluster.unsupported).rstrip(". ")
        yield ProtectionGap("unsupported", cause, "run `quorumshift status`")
    yield from find_unguarded_voter_gaps(observation)
    for gap in find_gaps(cluster, observation.analysis.policy) if observation.services else ():
        to_zero = gap.code == "too-few-tasks" and not cluster.desired
        fix = gap.fix + _SCALE_TO_ZERO_HINT if to_zero else gap.fix
        yield with_advice(replace(gap, fix=fix), advise_operator(observation, settings))


def find_unguarded_voter_gaps(observation: Observation) -> Iterator[ProtectionGap]:
    """Yield a gap if any voters belong to no guarded service."""
    if observation.outsiders:
        cause = f"Voter {and_list(observation.outsiders)} does not belong to a guarded service"
        yield ProtectionGap(
            "unguarded-voters", f"{cause}, so it is not locked", UNGUARDED_VOTER_ADVICE
        )


def is_hold(gap: ProtectionGap) -> bool:
    """Whether the gap is only a reminder of a held deployment. The voters are still locked, so it
    pages nobody."""
    return gap.code.startswith(_HELD_CODE_PREFIX)


def find_hold_gaps(observation: Observation, settings: GuardSettings) -> Iterator[ProtectionGap]:
    """Yield a gap for a held deployment, and another if its locks are expiring."""
    if not (record := observation.held_record):
        return
    if record.frozen and not observation.freeze_reason:
        return  # the freeze has ended, so the deployment is about to continue
    advice = advise_operator(observation, settings)
    expiry = find_first_lock_expiry(observation.analysis.observation)
    cause = f"Deployment {record.id} is held: {record.message.rstrip('. ')}"
    yield ProtectionGap(
        f"{_HELD_CODE_PREFIX}{record.id}", f"{cause}. {observation.health.rstrip('.')}", advice
    )
    if why := why_locks_run_out(observation):  # the code changes hourly, to repeat the alert
        yield ProtectionGap(f"locks-run-out-{observation.at // 3600:.0f}", why, advice, expiry)
