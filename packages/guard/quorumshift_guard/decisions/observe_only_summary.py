"""Measures and reports how a deployment affects the cluster in observe-only mode, without locks.

A tally's ``moved_at`` is when the deployment last progressed, and ``busy_at`` when it was last seen
in progress (0 if never). A ``wanted`` task is one that ECS hasn't told to stop.

A *sample* summarises one observation, and a *tally* accumulates a deployment's samples. A node is
*out* if it's down or unreachable. ECS's timestamps cover the time before the first observation, and
all other time is reported as not observed.
"""

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from itertools import pairwise

from quorumshift.domain.cluster.health import describe_server_alarms
from quorumshift.domain.cluster.observation import Node, RaftRole, quorum
from quorumshift.domain.cluster.state import find_lost_quorum, nodes_report_no_leader
from quorumshift.domain.identity import why_different_cluster
from quorumshift.domain.text import and_list
from quorumshift_guard.decisions.identity import identity_of
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.observe_only_state import Condition, ObserveOnlyState, Sample, Tally
from quorumshift_guard.model.services import ServiceState, why_twins

LASTING_SECONDS = {Condition.OUTAGE: 45.0, Condition.SICK: 300.0, Condition.WELL: 30.0}
"""How long each condition must last to be reported. An election or a task restart ends sooner."""
_MAX_GAP_SECONDS = 30.0
"""Two observations that are further apart say nothing about the time between them."""
_QUIET_SECONDS = 60.0
"""How long to wait after a deployment settles, in case the tool continues with another service."""


def build_sample(observation: Observation, settings: GuardSettings) -> Sample:
    """Return which nodes are out, and whether there is a quorum."""
    cluster = observation.analysis.observation
    down: list[str] = []
    unreachable: list[str] = []
    for service, running in zip(observation.services, observation.tasks, strict=True):
        stopping = {task.address for task in service.tasks if not task.wanted}
        nodes = [
            node
            for node in cluster.nodes
            if node.task in running.tasks or (node.stopping and node.address in stopping)
        ]
        missing_count = running.desired - sum(map(_is_serving, nodes))
        silent_count = min(missing_count, sum(node.ready and not node.report for node in nodes))
        unreachable += [service.name] * silent_count
        down += [service.name] * (missing_count - silent_count)
    has_quorum = _has_quorum(observation, settings, cluster.desired - len(down))
    healthy = len(observation.analysis.health.healthy)
    wanted = max(len(cluster.voters), cluster.desired_voters)
    # A declared server's quorum is unknown, so two nodes out count as an outage.
    is_outage = healthy < max(1, cluster.desired - 1) if cluster.declared else not has_quorum
    if settings.is_scaled_to_zero(observation.services, observation.missing_services):
        condition = Condition.WELL
    elif is_outage:
        condition = Condition.OUTAGE
    elif healthy < wanted or observation.missing_services or describe_server_alarms(cluster):
        condition = Condition.SICK
    else:
        return Sample(
            cluster.at,
            cluster.desired,
            down=(),
            unreachable=(),
            quorum=has_quorum,
            condition=Condition.WELL,
        )
    return Sample(cluster.at, cluster.desired, (*down,), (*unreachable,), has_quorum, condition)


def _is_serving(node: Node) -> bool:
    return (
        bool(node.report and not node.report.unhealthy_reason) and node.role is not RaftRole.LEARNER
    )


def _has_quorum(observation: Observation, settings: GuardSettings, not_down: int) -> bool | None:
    """Return whether the cluster has a quorum, or ``None`` if that's unknown. ``False`` requires
    evidence from the nodes or ECS, because the guard's own network may be at fault."""
    cluster = observation.analysis.observation
    if cluster.declared:
        return None
    if observation.analysis.health.leader:
        return True
    if settings.managed:
        lost = find_lost_quorum(cluster)
        too_few = not not_down or (lost is not None and not lost.may_come_back)
    else:
        too_few = not_down < quorum(settings.service_count)
    return (
        False
        if nodes_report_no_leader(cluster) or (too_few and not observation.missing_services)
        else None
    )


def count_outdated(observation: Observation) -> int:
    """Return how many tasks ECS has yet to replace."""
    return sum(len(service.outdated) for service in observation.tasks)


def update_tally(
    state: ObserveOnlyState, observation: Observation, settings: GuardSettings
) -> Tally | None:
    """Add an observation to the tally, or return ``None`` if nothing is being deployed. A
    deployment that was reported as stuck gets a new tally when it progresses again."""
    sample = build_sample(observation, settings)
    if _may_be_election(sample, state, observation):
        sample = replace(sample, quorum=None)
    outdated = count_outdated(observation)
    by_age = sorted(observation.services, key=lambda service: service.primary.at)
    updated = [service for service in by_age if service.primary.id not in state.deployments]
    tally = state.tally
    if updated or outdated != state.outdated:
        began = min([sample.at, *(service.primary.at for service in updated)])
        tally = tally or Tally(
            services=(),
            began=began,
            first_seen=sample.at,
            last=sample,
            worst=sample,
            moved_at=sample.at,
            identity=identity_of(observation.analysis),
        )
        moving = (
            service.name for service in by_age if service in updated or service.outdated_deployments
        )
        names = tuple(dict.fromkeys((*tally.services, *moving)))
        tally = replace(tally, services=names, moved_at=sample.at)
    if tally is None:
        return None
    previously_out = tally.last.out
    if state.tally is None:
        tally, previously_out = _backfill_from_timestamps(tally, observation, settings)
    failing = {service.name for service in by_age if service.list_task_failures(service.primary.id)}
    return replace(
        _add_elapsed_time(tally, sample),
        last=sample,
        worst=max(tally.worst, sample, key=_rank_severity),
        busy_at=sample.at if outdated or sample.condition is not Condition.WELL else tally.busy_at,
        was_lost=tally.was_lost or sample.quorum is False,
        waits={**_find_missed_waits(tally, previously_out, sample), **tally.waits},
        unbaked=tally.unbaked or _skips_bake(tally, observation, settings),
        twins=tally.twins or (not settings.managed and bool(why_twins(observation.tasks))),
        failed=tuple(name for name in tally.services if name in failing or name in tally.failed),
    )


def _may_be_election(sample: Sample, state: ObserveOnlyState, observation: Observation) -> bool:
    """Whether a majority is up, and has not been without a leader for long."""
    if sample.quorum is not False or find_lost_quorum(observation.analysis.observation):
        return False
    since = state.since if state.condition is Condition.OUTAGE else sample.at
    has_majority = sample.nodes - len(sample.out) > sample.nodes // 2
    return has_majority and sample.at - since < LASTING_SECONDS[Condition.OUTAGE]


def _rank_severity(sample: Sample) -> tuple[int, int]:
    return len(sample.out), len(sample.down)


def _backfill_from_timestamps(
    tally: Tally, observation: Observation, settings: GuardSettings
) -> tuple[Tally, tuple[str, ...]]:
    """Reconstruct the time before the first observation from ECS's timestamps. That observation is
    delayed by an event and two cold starts. Return the tally, and the services of the nodes that
    were down last."""
    services = observation.services
    tasks = (task for service in services for task in service.tasks)
    times = {at for task in tasks for at in (task.created, task.pulled, task.exited)}
    moments = sorted(at for at in times if tally.began <= at < tally.first_seen)
    has_fixed_voters = not (settings.managed or observation.analysis.observation.declared)
    down: tuple[str, ...] = ()
    for at, until in pairwise((*moments, tally.first_seen)):
        previously_down = down
        down = tuple(
            service.name for service in services for _ in range(_count_exited(service, at))
        )
        sample = replace(tally.last, at=at, down=down, unreachable=())
        tally = replace(
            tally,
            worst=max(tally.worst, sample, key=_rank_severity),
            waits={**_find_missed_waits(tally, previously_down, sample), **tally.waits},
            has_timestamps=tally.has_timestamps or bool(down),
        )
        if has_fixed_voters and settings.service_count - len(down) < quorum(settings.service_count):
            tally = replace(tally, was_lost=True, lost_seconds=tally.lost_seconds + until - at)
    return tally, down


def _count_exited(service: ServiceState, at: float) -> int:
    """Count the service's nodes that were certainly down at time ``at``: a task had exited, and no
    successor had begun to pull its images. A timestamp of 0 means that ECS reports none."""
    tasks = [task for task in service.tasks if task.started or task.pulled]
    begun = sum((task.pulled or task.created) <= at for task in tasks)
    exited = sum(0 < task.exited <= at for task in tasks)
    return min(exited, int(service.described["desiredCount"]) - (begun - exited))


def _add_elapsed_time(tally: Tally, sample: Sample) -> Tally:
    """Count the time since the last sample as unobserved, without quorum or uncertain, unless the
    quorum held."""
    seconds = sample.at - tally.last.at
    quorum_states = {tally.last.quorum, sample.quorum}
    if seconds > _MAX_GAP_SECONDS:
        return replace(tally, unseen_seconds=tally.unseen_seconds + seconds)
    if quorum_states == {False}:
        return replace(tally, lost_seconds=tally.lost_seconds + seconds)
    if quorum_states == {True}:
        return tally
    return replace(tally, unsure_seconds=tally.unsure_seconds + seconds)


def _find_missed_waits(
    tally: Tally, was_out: Sequence[str], sample: Sample
) -> dict[str, tuple[str, ...]]:
    """Find where an active guard would have waited: map each updated service that just lost a node
    to the services that were already out. If several nodes stopped at once, only the first would
    have been allowed."""
    newly_down = (Counter(sample.out) - Counter(was_out)) & Counter(sample.down)
    stopped = [name for name in tally.services for _ in range(newly_down[name])]
    out = [*(Counter(sample.out) - Counter(stopped)).elements()]
    waits = {}
    for name in stopped:
        if out:
            waits[name] = tuple(out)
        out.append(name)
    return waits


def _skips_bake(tally: Tally, observation: Observation, settings: GuardSettings) -> bool:
    """Whether two old tasks are gone sooner after the deployment's start than a bake takes."""
    updated = (service for service in observation.tasks if service.name in tally.services)
    gone = sum(service.desired - len(service.outdated) for service in updated)
    return gone > 1 and observation.at - tally.began < settings.bake_seconds


def is_failing(tally: Tally) -> bool:
    """Whether the deployment stands still at a node whose new task has failed."""
    stands_still = tally.last.at - tally.moved_at >= LASTING_SECONDS[Condition.SICK]
    return stands_still and any(name in tally.failed for name in tally.last.out)


def has_lost_quorum(tally: Tally, observation: Observation) -> bool | None:
    """Return whether the quorum was lost during the deployment, or ``None`` if that's likely but
    unconfirmed."""
    worst = tally.worst
    if observation.analysis.observation.declared:
        is_likely = len(worst.out) > max(1, worst.nodes - quorum(worst.nodes))
    else:
        is_likely = tally.last.condition is Condition.OUTAGE
    return tally.was_lost or (None if is_likely else False)


def is_over(tally: Tally, settings: GuardSettings) -> bool:
    """Whether the deployment has settled, or has not moved for as long as a node may take."""
    quiet = tally.last.at - max(tally.busy_at, tally.moved_at)
    return quiet >= _QUIET_SECONDS or tally.last.at - tally.moved_at >= settings.node_seconds


# Report text


def format_deployment_report(
    tally: Tally, observation: Observation, settings: GuardSettings
) -> str:
    """Say what was seen of a deployment, what a guard would have done, and what was not seen."""
    began = f"{datetime.fromtimestamp(tally.began, UTC):%Y-%m-%d %H:%M} UTC"
    subject = f"The deployment of {and_list(tally.services) or 'the cluster'} at {began}"
    delay_seconds = math.ceil(tally.first_seen - tally.began)
    if not (tally.busy_at or tally.was_lost):
        return (
            f"{subject} had already finished when the guard first polled, {delay_seconds} s "
            "later. The guard cannot tell how many nodes were down or whether the quorum was lost."
        )
    sentences = [
        f"{subject} has {'NOT stabilized' if tally.busy_at == tally.last.at else 'finished'}."
    ]
    sentences += [_describe_worst_sample(tally.worst), _describe_quorum(tally, observation)]
    if tally.failed:
        sentences.append(f"A new task failed in {and_list(tally.failed)}.")
    if tally.twins:
        sentences.append(
            "A new task and an old task ran with the same member ID, which can cause data loss."
        )
    if tally.identity and why_different_cluster(observation.analysis, tally.identity):
        sentences.append("The nodes now report a DIFFERENT OR WIPED CLUSTER. Check your data.")
    sentences.append(_describe_missed_waits(tally, settings))
    unseen = []
    if tally.has_timestamps:
        sentences.append(f"The first {delay_seconds} s were reconstructed from ECS timestamps.")
    elif delay_seconds:
        unseen.append(f"the first {delay_seconds} s")
    if tally.unseen_seconds:
        unseen.append(f"another {tally.unseen_seconds:.0f} s during the deployment")
    unseen.append("the intervals between polls")
    return " ".join((*sentences, f"Not observed: {and_list(unseen)}."))


def _describe_worst_sample(worst: Sample) -> str:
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


def _describe_quorum(tally: Tally, observation: Observation) -> str:
    if observation.analysis.observation.declared:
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


def _describe_missed_waits(tally: Tally, settings: GuardSettings) -> str:
    waits = [
        f"for {_describe_nodes(tally.waits[name])} before replacing {name}"
        if name not in tally.waits[name]
        else f"for each new task in {name} before replacing the next"
        for name in tally.services
        if name in tally.waits
    ]
    if tally.unbaked:
        waits.append(f"{settings.bake_seconds} s for the first new node to bake")
    if awaited := [name for name in tally.services if name in (*tally.failed, *tally.last.out)]:
        waits.append(f"for {and_list(awaited)} to become healthy")
    if not waits:
        return "Based on these polls, an active guard would not have delayed the deployment."
    return f"An active guard would have waited {'; '.join(waits)}."


def _describe_nodes(services: Sequence[str]) -> str:
    counts = Counter(services).items()
    return and_list([name if count == 1 else f"{count} nodes in {name}" for name, count in counts])


def describe_condition(sample: Sample, observation: Observation) -> str:
    """Say what is wrong with the nodes now."""
    analysis = observation.analysis
    lists = {
        "Not found in ECS": observation.missing_services,
        "Not serving": sample.down,
        "Unreachable": sample.unreachable,
    }
    sentences = [f"{label}: {_describe_nodes(names)}." for label, names in lists.items() if names]
    return (
        " ".join((*sentences, *describe_server_alarms(analysis.observation)))
        or analysis.verdict.sentence
    )


def advice_for(sample: Sample) -> str:
    """Return the operator's next step, avoiding commands that observe-only mode rejects."""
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
