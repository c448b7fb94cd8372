"""Chooses the next move in replacing the nodes.

A *gate* is a rule that holds all nodes. A *shared* move is safe alongside any other actor.

ECS stops an outdated task as soon as it has no lock. So the order of the releases is the order of
the update, and a rollback is only an update towards another primary deployment.

:func:`next_move` keeps no state. It takes the first of these that applies:

1. Release what the operator has unlocked. If AWS is stopping a majority that still answers, move
   those votes.
2. Keep the locks in order: release those of non-members, and lock every voter that answers.
3. Finish the change of members that has begun, or undo it if the gate says so.
4. Begin with the first due node, unless a rule holds it.

A node is replaced in one of two ways. *Swap*: another task runs beside it, gets a vote, and then
the old member is removed and released. *Restart*: the old task is released first, and the cluster
is one voter short until its successor votes. A static membership always restarts. In the only
service of a declared server, ECS may start the successor first; it must then be ready first.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.replacement import find_leaving_node
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.rules import Gate, Rule
from quorumshift_guard.decisions.due_nodes import ReplacementPlanner
from quorumshift_guard.decisions.membership import (
    plan_automatic_change,
    plan_dead_voter_removal,
    plan_explicit_change,
    plan_urgent_change,
)
from quorumshift_guard.decisions.node_locks import (
    plan_non_member_release,
    plan_operator_release,
    plan_voter_locks,
)
from quorumshift_guard.decisions.node_steps import (
    as_move,
    as_shared_move,
    plan_stop,
    plan_transfer_to_canary,
)
from quorumshift_guard.decisions.wait_reasons import explain_wait
from quorumshift_guard.model.moves import Move
from quorumshift_guard.model.services import ServiceTasks


def next_move(
    analysis: ClusterAnalysis,
    services: Sequence[ServiceTasks],
    gate: Gate | None,
    *,
    managed: bool,
    divergent_ids: Collection[str] = (),
    proving: Collection[str] = (),
    skips: Collection[Rule] = (),
    rolls_back: bool = False,
    overruled: bool = False,
) -> Move:
    """Return the next step or wait, along with the nodes that are due for replacement. Never
    raises.

    ``managed``: the guard changes the member list.
    ``divergent_ids``: the Raft IDs of the members whose data differs from the majority's.
    ``proving``: the tasks whose version hasn't finished baking.
    ``skips``: the rules to ignore.
    ``rolls_back``: the new tasks run the previous version.
    ``overruled``: the operator has taken a node down, and the others may already have been down.
    """
    planner = ReplacementPlanner(
        analysis, services, gate, managed, divergent_ids, proving, skips, rolls_back, overruled
    )
    return replace(_choose_move(planner), due=planner.due_nodes())


def can_canary_lead(analysis: ClusterAnalysis) -> bool:
    """Whether the first node of a new version can lead the old nodes, and hand leadership back."""
    return analysis.capabilities.leadership_transfer and analysis.capabilities.newer_may_lead


def _choose_move(planner: ReplacementPlanner) -> Move:
    """Return the first move that applies, in the order of the module's list."""
    if release := as_shared_move(plan_operator_release(planner)):
        return release
    # While the cluster's state is unknown or unsupported, only add locks.
    if not planner.known:
        why = " ".join((*planner.observation.unsupported, *planner.facts.problems))
        wait = Move(why or planner.facts.health.why_leaderless, pending=bool(planner.tasks))
        return as_shared_move(plan_voter_locks(planner)) or wait
    if urgent := as_move(plan_urgent_change(planner)):
        return urgent
    if removal := as_shared_move(plan_dead_voter_removal(planner)):
        return removal
    next_node = planner.victim
    voter_to_stop = next_node if next_node and planner.must_stop_as_voter(next_node) else None
    if release := as_move(plan_non_member_release(planner)):
        return release
    if lock_move := as_shared_move(plan_voter_locks(planner, excluded=voter_to_stop)):
        return lock_move
    if voter_to_stop:
        return plan_stop(planner, voter_to_stop)
    plan_change = plan_automatic_change if planner.automatic else plan_explicit_change
    if planner.managed and (change := plan_change(planner, next_node)):
        return change
    if move := as_move(plan_transfer_to_canary(planner)):
        return move
    return Move(
        explain_wait(planner),
        at_rest=True,
        is_fully_healthy=planner.is_fully_healthy,
        pending=_is_pending(planner),
    )


def _is_pending(planner: ReplacementPlanner) -> bool:
    """Whether more work is coming: a task will need a lock once it's ready, an up-to-date node must
    still leave, or a declared cluster is incomplete and may need the ``done`` request."""
    locked_count = sum(map(planner.is_locked, planner.tasks))
    has_free_lock = any(
        service.may_retire and planner.count_free_locks(service) > 0 for service in planner.services
    )
    must_leave = (
        any(map(planner.is_current, planner.queue))
        or find_leaving_node(planner.observation) in planner.live
    )
    may_need_done_request = planner.observation.declared and bool(planner.observation.incomplete)
    return must_leave or may_need_done_request or (has_free_lock and locked_count < planner.wanted)
