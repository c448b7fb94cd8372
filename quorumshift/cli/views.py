"""What the commands show where the engines differ. This is blue/green's; ``Engine.views`` may name
a module with a subclass."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.service import Cluster, Service
from quorumshift.domain.cluster.degraded import is_degraded, suggest_override
from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.request.request import PREVIOUS, Request
from quorumshift.domain.serialization import to_json
from quorumshift.report.wrapping import width

if TYPE_CHECKING:
    from quorumshift.domain.cluster.policy import Policy
    from quorumshift.domain.cluster.state import ClusterState
    from quorumshift.domain.logged_action import LoggedAction
    from quorumshift.domain.recovery.gaps import ProtectionGap
    from quorumshift.domain.recovery.quorum_recovery import SavedSnapshot
    from quorumshift.domain.request.preview import Preview
    from quorumshift.ports.deployments import Hold
    from quorumshift.report.forecast import Change, PlanPreview
    from quorumshift.report.nodes import NodeRow
    from quorumshift.usecases.revisions import Choice

Tasks = Mapping[str, Collection[str]]
"""The name of an ECS service → its tasks."""


@dataclass(frozen=True, slots=True)
class Order:
    """How a deployment would move the votes now. ``busy``: another has just started, so nothing
    else is known. ``waits``: notes on what it would wait for."""

    summary: str = ""
    refusals: Sequence[str] = ()
    waits: Sequence[str] = ()
    busy: str = ""
    warnings: Sequence[str] = ()


class Views:
    """The views of one service."""

    rolls_back_as_served: bool | None = None
    """``asServed`` in the request of ``rollback``."""

    def __init__(self, service: Service) -> None:
        self.service = service

    def log_overruling(self, how: str, about: str, by: str, why: str) -> None:
        """Record what an operator has done past a guard's rules. Blue/green has no such log."""

    def actions(self, most: int) -> Sequence[LoggedAction]:
        """Return a guard's last actions, newest first."""
        raise InvalidRequest(
            '--actions requires the "rolling" engine. To see the steps of a blue/green '
            "deployment, run `quorumshift report`"
        )

    def snapshots(self) -> Sequence[SavedSnapshot] | None:
        """Return the snapshots that ``recover`` can choose from, newest first, or ``None``."""
        if not self.service.configuration.raft.snapshot_daily:
            return None
        from quorumshift.cli.backups import snapshots_of

        return snapshots_of(self.service)

    def hold(self) -> Hold | None:
        """The deployment that is held now."""
        return None

    def hung(self, pick: Callable[[ClusterObservation, Tasks], str | None]) -> Node | None:
        """The node of the task that ``pick`` chooses, if it hangs and may stop at once."""
        return None

    def serving(self, healthy: Collection[str] | None) -> tuple[str, str]:
        """The revision (ARN) that serves, and a sentence on what users reach. ``healthy``: the
        tasks of the healthy nodes, if they are known."""
        return self.service.definitions.live(), self.service.traffic_meter.describe()

    def nodes(
        self, seen: ClusterObservation, policy: Policy, *, deploying: bool
    ) -> tuple[tuple[NodeRow, ...], str]:
        """A row for each node, and the line that counts the tasks."""
        from quorumshift.report.nodes import count_line, node_rows

        return node_rows(seen, policy, deploying=deploying), count_line(seen)

    def names(self, seen: ClusterObservation) -> dict[str, str]:
        """Address → name, for the nodes whose name stays their own."""
        return {}

    def health(self, seen: ClusterObservation, gaps: Sequence[ProtectionGap]) -> dict[str, Any]:
        """The key ``gaps`` of ``status``, and ``next`` if the engine knows better what to do."""
        return {"gaps": to_json(gaps)}

    def recommend_repair(self, seen: ClusterObservation) -> str:
        """Return the advice for an unhealthy cluster between deployments, if there is any."""
        from quorumshift.domain.recovery.repair import recommend_hotfix, recommend_repair

        dialect, policy = self.service.dialect, self.service.policy
        return recommend_repair(seen, dialect, policy) or recommend_hotfix(seen, policy)

    def check_traffic(self, seen: ClusterObservation) -> tuple[ProtectionGap | None, str]:
        """Return the routing problem between deployments, if any, or why it couldn't be checked."""
        from quorumshift.adapters.aws.account import readable_errors

        try:
            with readable_errors(self.service.names):
                return self.service.routing_check.find_problem(seen), ""
        except ObservationFailed as error:
            return None, f"traffic was not checked: {error}"

    def diagnose(self, seen: ClusterObservation) -> dict[str, Any]:
        """Return the optional keys of ``status`` that describe problems between deployments."""
        problem, unchecked = self.check_traffic(seen)
        found = {
            "misrouted": to_json(problem),
            "trafficUnchecked": unchecked,
            "repair": self.recommend_repair(seen),
        }
        return {key: value for key, value in found.items() if value}

    def status(
        self, found: dict[str, Any], nodes: tuple[NodeRow, ...], hold: Hold | None
    ) -> tuple[dict[str, Any], tuple[NodeRow, ...]]:
        """Complete the document of ``status``, and its nodes."""
        if not self.service.configuration.raft.snapshot_daily:
            return found, nodes
        from quorumshift.cli.backups import snapshot_status

        return {**found, "snapshots": to_json(snapshot_status(self.service))}, nodes

    def plan(self, options: argparse.Namespace) -> tuple[str, bool | None]:
        """The output of ``plan``, and whether a step is safe; ``None``: there is no plan."""
        from quorumshift.report.plan import as_json, as_text

        found = _prospect(options, self.service)
        return as_json(found) if options.output == "json" else as_text(found, width()), found.safe

    def why_refused(self, command: str) -> str:
        """Why this command must not run at all; empty: it may."""
        return ""

    def previous(self) -> str:
        """The revision (ARN) that ``rollback`` goes to. Raises ``InvalidRequest``."""
        return self.service.definitions.resolve(PREVIOUS)

    def repairs(self, request: Request) -> bool:
        """Whether this deployment needs no healthy cluster, and no quiet alarms."""
        return False

    def order(self, request: Request) -> Order:
        """Predict the steps of a deployment that would start now."""
        from quorumshift.domain.handover.steps import PlanDecision
        from quorumshift.report.forecast import preview_handover
        from quorumshift.report.plan import goal_of

        cluster = Cluster(self.service)
        look = cluster.look(None)
        if look.busy:
            return Order(busy=look.busy)
        seen = look.cluster
        verdict = cluster.verdict(seen)
        reason = suggest_override(verdict.sentence, seen, cluster.policy)
        refusals = [reason] if verdict.decision is Decision.ABORT else []
        waits = (
            [f"the deployment will wait for the cluster to settle: {reason}"]
            if verdict.decision is Decision.WAIT
            else []
        )
        if request.allow_degraded and is_degraded(seen, cluster.policy):
            found = verdict.evidence
            refusals = []
            waits = [
                f"the cluster is degraded (healthy voters: {len(found.healthy)}, needed for a "
                f"quorum: {found.quorum})"
            ]
        prospect = preview_handover(seen, Colour.GREEN, cluster.dialect, cluster.policy)
        if prospect.plan.decision is PlanDecision.BLOCKED and not refusals:
            refusals.append(f"the vote handover is blocked: {prospect.plan.sentence}")
        summary = f"{goal_of(prospect)}; `quorumshift plan` shows each step"
        order = Order(summary if len(prospect.plan.path) > 1 else "", refusals, waits)
        return self._add_advice(order, seen)

    def _add_advice(self, order: Order, seen: ClusterObservation) -> Order:
        """Add what helps, but never a refusal: this deployment may be the fix for an outage."""
        from quorumshift.domain.recovery.repair import recommend_repair

        problem, unchecked = self.check_traffic(seen)
        refusals, notes, warnings = list(order.refusals), list(order.waits), list(order.warnings)
        if problem:
            warnings.append(f"{problem.cause}. Before you deploy, {problem.fix}")
        if unchecked:
            notes.append(unchecked)
        repair = recommend_repair(seen, self.service.dialect, self.service.policy)
        if repair and refusals:
            refusals[-1] += f" Next: {repair}"
        elif repair and order.waits:
            notes.append(repair)
        return replace(order, refusals=refusals, waits=notes, warnings=warnings)

    def preview(
        self, found: Preview, request: Request, choice: Choice, *, file: Mapping[str, Any] | None
    ) -> Preview:
        """Complete the preview of a deployment. ``file``: what is still to be registered."""
        shifts = self.service.blue_green.traffic_plan(self.service.context)
        steps = shifts.steps(request.deployment_config)
        return replace(found, steps=steps, termination_minutes=shifts.termination_minutes())

    def preview_page(self, preview: Preview) -> str:
        """The preview as text."""
        from quorumshift.report.pages import preview_page

        return preview_page(preview)

    def why_needed(self) -> str:
        """Why ``uninstall`` must wait, as sentences; empty: it need not."""
        return ""


VIEWS = Views


class BadObservation(Exception):
    """The given file is not an observation."""


def _prospect(options: argparse.Namespace, service: Service) -> PlanPreview:
    from quorumshift.registry import server_kind
    from quorumshift.report.forecast import preview_handover

    raft = service.configuration.raft
    irreversible = service.configuration.deployment.irreversible
    if options.observation:
        deployment, look = None, _from_file(options.observation)
    else:
        deployment, look = _live(options, service)
        if deployment:
            irreversible = service.deployments.describe(deployment).irreversible
    goal = Colour(options.goal) if options.goal else look.goal
    found = preview_handover(
        look.cluster, goal, server_kind(raft.dialect).capabilities(raft.without), raft.policy
    )
    is_next = found.imagined and found.safe and not (deployment or look.busy)
    return replace(
        found,
        deployment=deployment,
        stopped=look.stopped,
        irreversible=irreversible,
        bake_minutes=service.configuration.deployment.bake_minutes,
        busy=look.busy,
        changes=_changes(found, service) if is_next else (),
    )


def _changes(prospect: PlanPreview, service: Service) -> tuple[Change, ...]:
    from quorumshift.report.forecast import changes

    described = service.configuration
    return changes(
        prospect.plan.path,
        service.blue_green,
        builds=bool(described.build_project),
        saves=bool(described.raft.snapshot_days),
        asks=any(check.function for check in described.checks),
        runs_commands=described.has_command_steps,
    )


def _from_file(name: str) -> ClusterState:
    from quorumshift.domain.cluster.state import parse_cluster_state
    from quorumshift.files import BadFile, read_json

    try:
        return parse_cluster_state(read_json(name))
    except (BadFile, ValueError) as error:
        where = "standard input" if name == "-" else name
        what = error.located if isinstance(error, BadFile) else error
        raise BadObservation(f"{where}: not a valid observation: {what}") from None


def _live(options: argparse.Namespace, service: Service) -> tuple[str | None, ClusterState]:
    function = service.observe
    deployment = options.deployment or function.under_way()
    look = function.look(deployment)
    if look.busy:  # a deployment started after we queried the engine
        return look.busy, function.look(look.busy)
    return deployment, look
