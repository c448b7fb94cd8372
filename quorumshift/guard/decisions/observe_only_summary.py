"""Counts what a deployment without locks does to the cluster, and says it.

Only observations count, and before the first one ECS's timestamps. All other time is reported as
not seen.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from itertools import pairwise

from quorumshift.domain.cluster.health import alarms
from quorumshift.domain.cluster.observation import Node, RaftRole, quorum
from quorumshift.domain.cluster.state import find_lost_quorum
from quorumshift.domain.text import and_list
from quorumshift.guard.decisions.identity import identity_of, why_another
from quorumshift.guard.decisions.outage import says_leaderless
from quorumshift.guard.model.observation import GuardSettings, Observation
from quorumshift.guard.model.observe_only_state import Condition, ObserveOnlyState, Sample, Tally
from quorumshift.guard.model.services import ServiceState, why_twins

LASTING_SECONDS = {Condition.OUTAGE: 45.0, Condition.SICK: 300.0, Condition.WELL: 30.0}
"""A condition is reported after so long. An election, or ECS's restart of a task, ends sooner."""
_LONGEST_GAP = 30.0
"""Two observations that are further apart say nothing about the time between them."""
_QUIET_SECONDS = 60.0
"""So long after a deployment has settled, a tool may still go on to its next service."""


def sample_of(observation: Observation, limits: GuardSettings) -> Sample:
    """Return which nodes are out, and whether there is a quorum."""
    cluster = observation.facts.observation
    down: list[str] = []
    unreachable: list[str] = []
    for service, running in zip(observation.services, observation.tasks, strict=True):
        stopping = {task.address for task in service.tasks if not task.wanted}
        nodes = [
            node
            for node in cluster.nodes
            if node.task in running.tasks or (node.stopping and node.address in stopping)
        ]
        lacking = running.desired - sum(map(_serves, nodes))
        silent = min(lacking, sum(node.ready and not node.report for node in nodes))
        unreachable += [service.name] * silent
        down += [service.name] * (lacking - silent)
    has_quorum = _has_quorum(observation, limits, cluster.desired - len(down))
    healthy = len(observation.facts.health.healthy)
    wanted = max(len(cluster.voters), cluster.desired_voters)
    if limits.is_scaled_to_zero(observation.services, observation.missing):
        condition = Condition.WELL
    elif healthy < max(1, cluster.desired - 1) if cluster.declared else not has_quorum:
        condition = Condition.OUTAGE
    elif healthy < wanted or observation.missing or alarms(cluster):
        condition = Condition.SICK
    else:
        return Sample(cluster.at, cluster.desired, (), (), has_quorum, Condition.WELL)
    return Sample(cluster.at, cluster.desired, (*down,), (*unreachable,), has_quorum, condition)


def _serves(node: Node) -> bool:
    return (
        bool(node.report and not node.report.unhealthy_reason) and node.role is not RaftRole.LEARNER
    )


def _has_quorum(observation: Observation, limits: GuardSettings, not_down: int) -> bool | None:
    """Deny a quorum only on the word of the nodes or of ECS: our own network may be at fault."""
    cluster = observation.facts.observation
    if cluster.declared:
        return None
    if observation.facts.health.leader:
        return True
    if limits.managed:
        lost = find_lost_quorum(cluster)
        too_few = not not_down or (lost is not None and not lost.may_come_back)
    else:
        too_few = not_down < quorum(limits.services)
    return False if says_leaderless(cluster) or (too_few and not observation.missing) else None


def count_outdated(observation: Observation) -> int:
    """Return how many tasks ECS has yet to replace."""
    return sum(len(service.outdated) for service in observation.tasks)


def tally_after(
    seen: ObserveOnlyState, observation: Observation, limits: GuardSettings
) -> Tally | None:
    """Return the tally with one more observation; ``None``: nobody deploys. A deployment that was
    reported as stuck gets a new tally when it moves again."""
    sample = sample_of(observation, limits)
    if _may_be_election(sample, seen, observation):
        sample = replace(sample, quorum=None)
    outdated = count_outdated(observation)
    by_age = sorted(observation.services, key=lambda service: service.primary.at)
    updated = [service for service in by_age if service.primary.id not in seen.deployments]
    tally = seen.tally
    if updated or outdated != seen.outdated:
        began = min([sample.at, *(service.primary.at for service in updated)])
        tally = tally or Tally(
            (), began, sample.at, sample, sample, sample.at, identity=identity_of(observation.facts)
        )
        moving = (service.name for service in by_age if service in updated or service.replaced)
        names = tuple(dict.fromkeys((*tally.services, *moving)))
        tally = replace(tally, services=names, moved_at=sample.at)
    if tally is None:
        return None
    before = tally.last.out
    if seen.tally is None:
        tally, before = _with_timestamps(tally, observation, limits)
    failing = {service.name for service in by_age if service.failures(service.primary.id)}
    return replace(
        _with_seconds(tally, sample),
        last=sample,
        worst=max(tally.worst, sample, key=_harm),
        busy_at=sample.at if outdated or sample.condition is not Condition.WELL else tally.busy_at,
        was_lost=tally.was_lost or sample.quorum is False,
        waits={**_waits(tally, before, sample), **tally.waits},
        unbaked=tally.unbaked or _skips_bake(tally, observation, limits),
        twins=tally.twins or (not limits.managed and bool(why_twins(observation.tasks))),
        failed=tuple(name for name in tally.services if name in failing or name in tally.failed),
    )


def _may_be_election(sample: Sample, seen: ObserveOnlyState, observation: Observation) -> bool:
    """Whether a majority is up, and has not been without a leader for long."""
    if sample.quorum is not False or find_lost_quorum(observation.facts.observation):
        return False
    since = seen.since if seen.condition is Condition.OUTAGE else sample.at
    has_majority = sample.nodes - len(sample.out) > sample.nodes // 2
    return has_majority and sample.at - since < LASTING_SECONDS[Condition.OUTAGE]


def _harm(sample: Sample) -> tuple[int, int]:
    return len(sample.out), len(sample.down)


def _with_timestamps(
    tally: Tally, observation: Observation, limits: GuardSettings
) -> tuple[Tally, tuple[str, ...]]:
    """Add what ECS proves about the time before the first observation, which waits for an event and
    two cold starts. Also returns the nodes that were down in the end."""
    services = observation.services
    tasks = (task for service in services for task in service.tasks)
    times = {at for task in tasks for at in (task.created, task.pulled, task.exited)}
    moments = sorted(at for at in times if tally.began <= at < tally.first_seen)
    has_fixed_voters = not (limits.managed or observation.facts.observation.declared)
    down: tuple[str, ...] = ()
    for at, until in pairwise((*moments, tally.first_seen)):
        before = down
        down = tuple(
            service.name for service in services for _ in range(_count_exited(service, at))
        )
        sample = replace(tally.last, at=at, down=down, unreachable=())
        tally = replace(
            tally,
            worst=max(tally.worst, sample, key=_harm),
            waits={**_waits(tally, before, sample), **tally.waits},
            has_timestamps=tally.has_timestamps or bool(down),
        )
        if has_fixed_voters and limits.services - len(down) < quorum(limits.services):
            tally = replace(tally, was_lost=True, lost_seconds=tally.lost_seconds + until - at)
    return tally, down


def _count_exited(service: ServiceState, at: float) -> int:
    """Return how many of a service's nodes had exited then, and cannot have had a successor."""
    tasks = [task for task in service.tasks if task.started or task.pulled]
    begun = sum((task.pulled or task.created) <= at for task in tasks)
    exited = sum(0 < task.exited <= at for task in tasks)
    return min(exited, int(service.described["desiredCount"]) - (begun - exited))


def _with_seconds(tally: Tally, sample: Sample) -> Tally:
    """Add the time since the last observation."""
    seconds = sample.at - tally.last.at
    both = {tally.last.quorum, sample.quorum}
    if seconds > _LONGEST_GAP:
        return replace(tally, unseen_seconds=tally.unseen_seconds + seconds)
    if both == {False}:
        return replace(tally, lost_seconds=tally.lost_seconds + seconds)
    if both == {True}:
        return tally
    return replace(tally, unsure_seconds=tally.unsure_seconds + seconds)


def _waits(tally: Tally, was_out: Sequence[str], sample: Sample) -> dict[str, tuple[str, ...]]:
    """Return each updated service that has just lost a node while others were out, with those. Of
    nodes that went between the same two observations, a guard would have let one go."""
    fallen = (Counter(sample.out) - Counter(was_out)) & Counter(sample.down)
    stopped = [name for name in tally.services for _ in range(fallen[name])]
    out = [*(Counter(sample.out) - Counter(stopped)).elements()]
    waits = {}
    for name in stopped:
        if out:
            waits[name] = tuple(out)
        out.append(name)
    return waits


def _skips_bake(tally: Tally, observation: Observation, limits: GuardSettings) -> bool:
    """Whether two old tasks are gone sooner after the deployment's start than a bake takes."""
    updated = (service for service in observation.tasks if service.name in tally.services)
    gone = sum(service.desired - len(service.outdated) for service in updated)
    return gone > 1 and observation.at - tally.began < limits.bake_seconds


def is_failing(tally: Tally) -> bool:
    """Whether the deployment stands still at a node whose new task has failed."""
    stands_still = tally.last.at - tally.moved_at >= LASTING_SECONDS[Condition.SICK]
    return stands_still and any(name in tally.failed for name in tally.last.out)


def has_lost_quorum(tally: Tally, observation: Observation) -> bool | None:
    """Whether the deployment has lost the quorum; ``None``: probably, but no node says so."""
    worst = tally.worst
    if observation.facts.observation.declared:
        is_likely = len(worst.out) > max(1, worst.nodes - quorum(worst.nodes))
    else:
        is_likely = tally.last.condition is Condition.OUTAGE
    return tally.was_lost or (None if is_likely else False)


def is_over(tally: Tally, limits: GuardSettings) -> bool:
    """Whether the deployment has settled, or has not moved for as long as a node may take."""
    quiet = tally.last.at - max(tally.busy_at, tally.moved_at)
    return quiet >= _QUIET_SECONDS or tally.last.at - tally.moved_at >= limits.node_seconds


# The words


def report_of(tally: Tally, observation: Observation, limits: GuardSettings) -> str:
    """Say what was seen of a deployment, what a guard would have done, and what was not seen."""
    began = f"{datetime.fromtimestamp(tally.began, UTC):%Y-%m-%d %H:%M} UTC"
    which = f"The deployment of {and_list(tally.services) or 'the cluster'} at {began}"
    late = math.ceil(tally.first_seen - tally.began)
    if not (tally.busy_at or tally.was_lost):
        return (
            f"{which} had already finished when the guard first polled, {late} s later. The guard "
            "cannot tell how many nodes were down or whether the quorum was lost."
        )
    sentences = [
        f"{which} has {'NOT stabilized' if tally.busy_at == tally.last.at else 'finished'}."
    ]
    sentences += [_worst_text(tally.worst), _quorum_text(tally, observation)]
    if tally.failed:
        sentences.append(f"A new task failed in {and_list(tally.failed)}.")
    if tally.twins:
        sentences.append(
            "A new task and an old task ran with the same member ID, which can cause data loss."
        )
    if tally.identity and why_another(observation.facts, tally.identity):
        sentences.append("The nodes now report a DIFFERENT OR WIPED CLUSTER. Check your data.")
    sentences.append(_waits_text(tally, limits))
    unseen = []
    if tally.has_timestamps:
        sentences.append(f"The first {late} s were reconstructed from ECS timestamps.")
    elif late:
        unseen.append(f"the first {late} s")
    if tally.unseen_seconds:
        unseen.append(f"another {tally.unseen_seconds:.0f} s during the deployment")
    unseen.append("the intervals between polls")
    return " ".join((*sentences, f"Not observed: {and_list(unseen)}."))


def _worst_text(worst: Sample) -> str:
    if not worst.out:
        return "No node downtime was observed."
    if len(worst.out) == 1:
        return "At most one node was observed down at a time."
    if not worst.unreachable:
        return f"{len(worst.down)} of {worst.nodes} nodes were down at the same time."
    return (
        f"At the worst point, {len(worst.down)} of {worst.nodes} nodes were down and "
        f"{len(worst.unreachable)} unreachable."
    )


def _quorum_text(tally: Tally, observation: Observation) -> str:
    if observation.facts.observation.declared:
        return "This server does not report its quorum status."
    lost = math.floor(tally.lost_seconds)
    unsure = math.ceil(tally.unsure_seconds)
    if tally.was_lost:
        how_long = f"for at least {lost} s" if lost else "for a moment"
        more = f", and the quorum could not be confirmed for another {unsure} s" if unsure else ""
        return f"There was NO QUORUM {how_long}{more}."
    if unsure or not tally.last.quorum:
        return f"The quorum could not be confirmed for {unsure} s, but no loss was observed."
    return "The cluster had a quorum at every poll."


def _waits_text(tally: Tally, limits: GuardSettings) -> str:
    waits = [
        f"for {_nodes_text(tally.waits[name])} before replacing {name}"
        if name not in tally.waits[name]
        else f"for each new task in {name} before replacing the next"
        for name in tally.services
        if name in tally.waits
    ]
    if tally.unbaked:
        waits.append(f"{limits.bake_seconds} s for the first new node to bake")
    if awaited := [name for name in tally.services if name in (*tally.failed, *tally.last.out)]:
        waits.append(f"for {and_list(awaited)} to become healthy")
    if not waits:
        return "Based on these polls, an active guard would not have delayed the deployment."
    return f"An active guard would have waited {'; '.join(waits)}."


def _nodes_text(services: Sequence[str]) -> str:
    counts = Counter(services).items()
    return and_list([name if count == 1 else f"{count} nodes in {name}" for name, count in counts])


def condition_text(sample: Sample, observation: Observation) -> str:
    """Say what is wrong with the nodes now."""
    facts = observation.facts
    lists = {
        "Not found in ECS": observation.missing,
        "Not serving": sample.down,
        "Unreachable": sample.unreachable,
    }
    sentences = [f"{label}: {_nodes_text(names)}." for label, names in lists.items() if names]
    return " ".join((*sentences, *alarms(facts.observation))) or facts.verdict.sentence


def advice_for(sample: Sample) -> str:
    """Return what to do, with its reason. It names no command that an observing guard refuses."""
    if sample.condition is Condition.WELL:
        return ""
    logs = (
        "check the ECS service events and node logs. The guard makes no repairs in observe-only "
        "mode"
    )
    if sample.condition is Condition.OUTAGE and sample.quorum is None and sample.unreachable:
        return (
            "run `quorumshift doctor` to check that the Lambda functions can reach the nodes, "
            f"then {logs}"
        )
    return f"leave healthy tasks running and {logs}"
