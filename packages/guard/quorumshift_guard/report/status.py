"""The ``StatusReader`` for a guard.

A *record* is the guard's stored entry for one deployment.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.state import lacks_quorum
from quorumshift.domain.messages.failure import RISK_OF_HOLDS
from quorumshift.domain.reconciler.repair import advise_on_full_database
from quorumshift.domain.rules import Rule
from quorumshift.domain.text import and_list
from quorumshift.report.model.nodes import NodeRow
from quorumshift.report.model.status import Advice, Backups, ClusterHealth, GuardStatus, Status
from quorumshift.report.read.advice import advise_watching
from quorumshift.report.read.live_service import LiveService
from quorumshift.report.read.nodes import RELEASED_REASON, build_node_rows, format_task_counts
from quorumshift.report.read.snapshots import read_snapshot_status
from quorumshift_guard.decisions.advice import READ_LOGS, next_step, with_advice
from quorumshift_guard.decisions.change.comparison import find_lagging_services
from quorumshift_guard.decisions.current_deployment import find_held_record
from quorumshift_guard.decisions.gaps import find_unguarded_voter_gaps
from quorumshift_guard.report.access import get_deployments, get_reader
from quorumshift_guard.report.fleet import add_service_details, build_guard_inputs, find_table_gap


class _HoldAdvice(Advice):
    """The ways to end a hold, which don't apply once another execution is ending it."""


def read_nodes(
    service: LiveService, observation: ClusterObservation, *, deploying: bool
) -> tuple[tuple[NodeRow, ...], str]:
    rows = build_node_rows(
        observation, service.wiring.policy, deploying=deploying, why_released=RELEASED_REASON
    )
    rows = add_service_details(service, get_reader(service).services(), rows)
    return rows, format_task_counts(observation, all_serve=True)


def diagnose(
    service: LiveService, health: ClusterHealth, observation: ClusterObservation, *, deploying: bool
) -> tuple[ClusterHealth, Advice]:
    """Advise on the nodes first, then on the DynamoDB table, then on a held deployment."""
    service_tasks = get_reader(service).services()
    guard_observation, settings = build_guard_inputs(service, observation, service_tasks)

    def fetch_fresh_advice() -> str:
        return next_step(*build_guard_inputs(service, service.look().cluster, service_tasks))

    advice = next_step(guard_observation, settings)
    # A lost reply or an election can distort one observation, so a third breaks any tie.
    if advice:
        second_advice = fetch_fresh_advice()
        if second_advice != advice and fetch_fresh_advice() != advice:
            advice = second_advice
    gaps = [
        *find_unguarded_voter_gaps(guard_observation),
        *(with_advice(gap, advice) for gap in health.gaps),
    ]
    if gap := find_table_gap(get_deployments(service)):
        gaps.append(gap)
        advice = advice or f"{gap.fix}. {gap.cause}"
    repair = "" if deploying else recommend_repair(service, observation)
    health = replace(health, gaps=tuple(gaps), repair=repair)
    if lacks_quorum(observation):
        health = health.without_quorum()
    if not advice and (record := find_held_record(guard_observation)):
        hold = service.find_hold()
        has_twins = bool(hold and hold.twins)
        command = record.suggest_hold_command(twins=has_twins) or None
        return health, _HoldAdvice(record.explain_hold_options(twins=has_twins), command)
    return health, Advice.of(advice or (READ_LOGS if health.quorum is False else ""))


def recommend_repair(service: LiveService, observation: ClusterObservation) -> str:
    return advise_on_full_database(observation)  # other advice comes from `diagnose`


def describe_serving(service: LiveService, healthy: Collection[str] | None) -> tuple[str, str]:
    return get_reader(service).serving(healthy)


def complete_status(service: LiveService, status: Status) -> Status:
    """Add the risks, the snapshots and any hold, unlock or pause, and show why each node is
    unlocked or waiting."""
    deployments = get_deployments(service)
    record = deployments.read_newest_record()
    guard = GuardStatus(
        risk=_describe_risks(service, is_deploying=status.deployment is not None),
        hold=service.find_hold(),
        unlock=deployments.read_active_unlock(),
        paused=record.paused_by if record else "",
    )
    status = replace(status, guard=guard, backups=Backups(read_snapshot_status(service)))
    is_another_execution = record and status.execution and status.execution.deployment != record.id
    if isinstance(status.advice, _HoldAdvice) and is_another_execution:
        status = replace(status, advice=Advice.of(advise_watching(status.health)))
    elif not status.advice.text:
        status = replace(status, advice=Advice.of(_advise_on_wait(status, guard)))
    if status.deployment and guard.hold:  # a held deployment has no pending approval
        status = replace(status, deployment=replace(status.deployment, waits=""))
    if nodes := status.health.nodes:
        nodes = _add_blocking_rules(service, status, [_explain_unlock(row, guard) for row in nodes])
        status = replace(status, health=replace(status.health, nodes=nodes))
    return status


def _describe_risks(service: LiveService, *, is_deploying: bool) -> str:
    risks = [*get_reader(service).risks()]
    state = get_deployments(service).read_state()
    if not is_deploying and (names := [*find_lagging_services(state)]):
        risks.append(f"The latest image change has not been deployed to {and_list(names)}")
    hold_risks = [] if service.settings.roll_back_others else [RISK_OF_HOLDS]
    return " ".join([*(f"{sentence}." for sentence in risks), *hold_risks])


def _advise_on_wait(status: Status, guard: GuardStatus) -> str:
    """Return how to end a wait that only the operator can end, or an empty string."""
    if status.progress and status.progress.unblock:
        return status.progress.unblock
    if guard.unlock:
        return "when you are done, run `quorumshift resume`"
    return "to continue, run `quorumshift resume`" if guard.paused else ""


def _explain_unlock(row: NodeRow, guard: GuardStatus) -> NodeRow:
    if row.why_unlocked and guard.unlock and guard.unlock.covers(row.service, str(row.task)):
        return replace(row, why_unlocked="see `unlocked` above")
    return row


def _add_blocking_rules(
    service: LiveService, status: Status, nodes: Sequence[NodeRow]
) -> tuple[NodeRow, ...]:
    """Set each row's ``waits_for`` to the guard rule that delays the node's replacement.

    The running execution's rules take precedence, then a hold, and then the rule for nodes that are
    due for maintenance.
    """
    rules: dict[str, Rule | None] = {}
    if status.due:
        rules |= {node.address: status.due.rule for node in status.due.nodes}
    if status.hold and not status.execution:
        outdated = {task for held in get_reader(service).services() for task in held.outdated}
        rules |= {row.address: Rule.HELD for row in nodes if row.task in outdated}
    if status.progress:
        rules |= {node.address: node.rule for node in status.progress.due}
    return tuple(replace(row, waits_for=str(rules.get(row.address) or "")) for row in nodes)
