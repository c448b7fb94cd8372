"""What ``status``, ``plan`` and the preview of a deployment show of a guarded cluster."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, cast

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.functions import error_code
from quorumshift.cli.backups import snapshot_status, snapshots_of
from quorumshift.cli.guard_fleet import (
    as_the_guard_sees,
    estimate_for,
    gap_of_table,
    observe_fleet,
    predict,
    reader_of,
    with_services,
)
from quorumshift.cli.service import Cluster, Service
from quorumshift.cli.views import Order, Tasks, Views
from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.deployment.approval import PAUSES
from quorumshift.domain.errors import (
    DeploymentRefused,
    InvalidRequest,
    MissingResource,
    ObservationFailed,
)
from quorumshift.domain.messages.failure import RISK_OF_HOLDS
from quorumshift.domain.recovery.gaps import QUORUM_LOST
from quorumshift.domain.request.request import PREVIOUS
from quorumshift.domain.rules import Rule
from quorumshift.domain.serialization import get_mapping, to_json
from quorumshift.domain.text import and_list
from quorumshift.guard.decisions.advice import READ_LOGS, next_step, with_advice
from quorumshift.guard.decisions.availability import takes_a_fix
from quorumshift.guard.decisions.change.comparison import left_behind
from quorumshift.guard.decisions.current_deployment import find_held_record
from quorumshift.guard.decisions.gaps import gaps_of_growth
from quorumshift.guard.decisions.outage import lacks_quorum
from quorumshift.guard.decisions.problem_nodes import find_hung_nodes
from quorumshift.guard.decisions.requests import goes_back
from quorumshift.guard.decisions.revisions import changing, edits_first_service, versions_beside
from quorumshift.guard.model.actions import Overrule
from quorumshift.guard.other_nodes import OtherNodes
from quorumshift.report import guard_plan as plan
from quorumshift.report.guard_view import MARK
from quorumshift.report.nodes import NodeRow, count_line, node_rows
from quorumshift.report.pages import preview_page
from quorumshift.report.plan import as_json
from quorumshift.report.status_summary import advice_to_follow
from quorumshift.report.wrapping import width

if TYPE_CHECKING:
    from quorumshift.domain.cluster.observation import ClusterObservation, Node
    from quorumshift.domain.cluster.policy import Policy
    from quorumshift.domain.logged_action import LoggedAction
    from quorumshift.domain.recovery.gaps import ProtectionGap
    from quorumshift.domain.recovery.quorum_recovery import SavedSnapshot
    from quorumshift.domain.request.preview import Preview
    from quorumshift.domain.request.request import Request
    from quorumshift.guard.deployments import RollingDeployments
    from quorumshift.guard.model.services import ServiceTasks
    from quorumshift.guard.model.unlocking import Unlock
    from quorumshift.ports.deployments import Hold, NodeByNode
    from quorumshift.usecases.revisions import Choice


class GuardViews(Views):
    rolls_back_as_served = True  # sidecars and other services too

    @property
    def _reader(self) -> NodeByNode:
        return reader_of(self.service)

    @property
    def _deployments(self) -> RollingDeployments:
        return cast("RollingDeployments", self.service.deployments)

    def log_overruling(self, how: str, about: str, by: str, why: str) -> None:
        self._deployments.asked_by(by).executor.execute(Overrule(how, node=about, why=why))

    def actions(self, most: int) -> Sequence[LoggedAction]:
        return self._deployments.executor.log.newest(most)

    def snapshots(self) -> Sequence[SavedSnapshot] | None:
        return snapshots_of(self.service) if self.service.configuration.raft.snapshot_days else None

    def hold(self) -> Hold | None:
        return self._reader.hold()

    def hung(self, pick: Callable[[ClusterObservation, Tasks], str | None]) -> Node | None:
        state = observe_fleet(self.service)
        if all(node.report and node.report.leader for node in state.seen.nodes):
            return None
        nodes = find_hung_nodes(*as_the_guard_sees(self.service, state.seen, state.services))
        return next((node for node in nodes if node.task == pick(state.seen, state.tasks)), None)

    def serving(self, healthy: Collection[str] | None) -> tuple[str, str]:
        return self._reader.serving(healthy)

    def nodes(
        self, seen: ClusterObservation, policy: Policy, *, deploying: bool
    ) -> tuple[tuple[NodeRow, ...], str]:
        rows = node_rows(seen, policy, deploying=deploying, why_released=plan.RELEASED)
        rows = with_services(self.service, self._reader.services(), rows)
        return rows, count_line(seen, all_serve=True)

    def names(self, seen: ClusterObservation) -> dict[str, str]:
        rows, _ = self.nodes(seen, self.service.configuration.raft.policy, deploying=False)
        return {row.address: row.stable_name for row in rows}

    def health(self, seen: ClusterObservation, gaps: Sequence[ProtectionGap]) -> dict[str, Any]:
        each = self._reader.services()
        known, limits = as_the_guard_sees(self.service, seen, each)

        def again() -> str:
            cluster = Cluster(self.service).look(None).cluster
            return next_step(as_the_guard_sees(self.service, cluster, each)[0], limits)

        advice = next_step(known, limits)
        if advice and advice != (second := again()):  # a reply was lost, or there was an election
            advice = advice if again() == advice else second
        gaps = [*gaps_of_growth(known), *(with_advice(gap, advice) for gap in gaps)]
        if (gap := gap_of_table(self._deployments)) and not self._predates_table():
            gaps.append(gap)
            advice = advice or f"{gap.fix}. {gap.cause}"
        found = super().health(seen, gaps)
        if is_lost := lacks_quorum(seen):
            found["quorum"] = False
        if not advice and (record := find_held_record(known)):
            twins = bool((hold := self.hold()) and hold.twins)
            command = record.suggest_hold_command(twins=twins) or None
            return found | {
                "next": record.explain_hold_options(twins=twins),
                "nextCommand": command,
            }
        if is_lost or any(gap.code == QUORUM_LOST for gap in gaps):
            advice = advice or READ_LOGS
        return found | ({"next": advice} if advice else {})

    def _predates_table(self) -> bool:
        release = self.service.release
        return bool(release and release.predates_table)

    @cached_property
    def _unlock(self) -> Unlock | None:
        return self._deployments.unlock_now()

    def recommend_repair(self, seen: ClusterObservation) -> str:
        return ""  # the guard's advice comes from `health`

    def check_traffic(self, seen: ClusterObservation) -> tuple[ProtectionGap | None, str]:
        return None, ""  # the guard doesn't manage a listener

    def status(
        self, found: dict[str, Any], nodes: tuple[NodeRow, ...], hold: Hold | None
    ) -> tuple[dict[str, Any], tuple[NodeRow, ...]]:
        holds = [] if self.service.settings.roll_back_others else [RISK_OF_HOLDS]
        risks = (*self._reader.risks(), *self._left_behind(found))
        risk = " ".join([*(f"{one}." for one in risks), *holds])
        found = {**found, "hold": to_json(hold), "risk": risk, "unlock": to_json(self._unlock)}
        record = self._deployments.newest()
        found["snapshots"] = to_json(snapshot_status(self.service))
        found["paused"] = record.paused_by if record else ""
        running = found["execution"]
        if running and record and "nextCommand" in found and running["deployment"] != record.id:
            del found["nextCommand"]  # somebody is ending the hold
            found["next"] = advice_to_follow(found)
        if unblock := get_mapping(running or {}, MARK).get("unblock"):
            found.setdefault("next", unblock)
        if unlock := self._unlock:
            found.setdefault("next", "when you are done, run `quorumshift resume`")
            why = "see `unlocked` above"
            nodes = tuple(
                replace(row, why_unlocked=why)
                if row.why_unlocked and unlock.covers(row.service, str(row.task))
                else row
                for row in nodes
            )
        elif found["paused"]:
            found.setdefault("next", "to continue, run `quorumshift resume`")
        if found["deployment"] and hold:
            found["deployment"] = {**found["deployment"], "waits": ""}
        if nodes:
            held = self._reader.services() if hold and not found["execution"] else ()
            nodes = _with_rules(nodes, found, held)
            found["nodes"] = to_json(nodes)
        return found, nodes

    def _left_behind(self, status: dict[str, Any]) -> list[str]:
        state = self._deployments.state()
        names = [] if status["deployment"] else [*left_behind(state)]
        return (
            [f"The latest image change has not been deployed to {and_list(names)}"] if names else []
        )

    def plan(self, options: argparse.Namespace) -> tuple[str, bool | None]:
        if options.goal:
            raise InvalidRequest(
                "--goal applies only to blue/green deployments; remove this option"
            )
        if options.observation:
            raise InvalidRequest(
                "--observation applies only to blue/green deployments, because the file lacks "
                "the ECS service data that a rolling plan needs; remove this option"
            )
        with readable_errors(self.service.names):
            if options.output == "text" and not _is_installed(self.service):
                return self._before_installation(), None
            if why := self.service.why_no_guard():
                raise ObservationFailed(why)
            return self._plan(options)

    def _plan(self, options: argparse.Namespace) -> tuple[str, bool]:
        service = self.service
        hold, state = self.hold(), observe_fleet(service)
        under_way = service.deployments.describe(state.busy) if state.busy else None
        deployment = (under_way.undoes or under_way.id) if under_way else None
        if options.deployment not in (None, deployment):
            now = (
                f"the current deployment is {deployment}"
                if deployment
                else "no deployment is running"
            )
            raise InvalidRequest(f"--deployment: {options.deployment} is not in progress; {now}")
        deployed = () if under_way else service.settings.ecs_services
        prospect = replace(
            predict(service, state, deployed, bakes=not under_way),
            deployment=deployment,
            stopped=bool(hold or (under_way and under_way.undoes)),
            irreversible=(under_way or service.configuration.deployment).irreversible,
        )
        if under_way and (last := service.executions.latest()) and last.running:
            prospect = plan.held_back(prospect, service.executions.place(last.id).document)
        takes = ""
        if prospect.safe and not under_way:
            estimate = estimate_for(service)
            prospect = replace(prospect, minutes=estimate.minutes)
            takes = estimate.text
        if options.output == "json":
            return as_json(prospect), prospect.safe
        about = "No deployment is in progress, so this plan is for the next one."
        if hold:
            about = f"Deployment {deployment} is held. This is what `quorumshift resume` would do."
        elif deployment:
            how = "being rolled back" if prospect.stopped else "in progress"
            about = f"Deployment {deployment} is {how}."
        rows = with_services(service, state.services, plan.rows_of(prospect))
        return plan.as_text(prospect, about, rows, width(), takes), prospect.safe

    def _before_installation(self) -> str:
        """Only ECS can be asked: no function reaches the nodes yet. So there is no plan, and for a
        script this stays an error."""
        keys, reader = self.service.settings, self._reader
        guarded = plan.guarded_text(keys.node_bake_seconds, rolls_back=bool(keys.roll_back_others))
        found = {"unguarded": reader.unguarded(), "guarded": guarded, "fixes": reader.risks()}
        found["takes"] = estimate_for(self.service).text
        return plan.uninstalled_page(found, width())

    def previous(self) -> str:
        return self._reader.previous()

    def repairs(self, request: Request) -> bool:
        return self._reader.repairs(request)

    def order(self, request: Request) -> Order:
        """A node that is down may be why it goes back."""
        service = self.service
        state = observe_fleet(service)
        if state.busy:
            return Order(busy=state.busy)
        verdict = Cluster(service).verdict(state.seen)
        why = replace_addresses_with_names(verdict.sentence, self.names(state.seen))
        sick = verdict.decision is not Decision.PROCEED
        if sick and takes_a_fix(*as_the_guard_sees(service, state.seen, state.services)):
            return Order(
                waits=[
                    "the cluster is unhealthy (check `quorumshift status` for any manual steps): "
                    f"{why}"
                ]
            )
        if sick and self.repairs(request) and not state.seen.unsupported:
            return Order(waits=[f"an unhealthy node will be replaced first: {why}"])
        if verdict.decision is Decision.ABORT:
            return Order(refusals=[why])
        if verdict.decision is Decision.WAIT:
            return Order(waits=[f"the deployment will wait for the cluster to settle: {why}"])
        bakes = not request.skip_bake  # which moves the leadership
        prospect = predict(service, state, self._deployed_by(request), bakes=bakes)
        if not prospect.safe:
            return Order(
                refusals=[f"some nodes cannot be replaced safely: {prospect.plan.sentence}"]
            )
        return Order(f"{plan.summary(prospect)}; `quorumshift plan` shows each step")

    def _deployed_by(self, request: Request) -> Sequence[str]:
        if not goes_back(request):
            return self.service.settings.ecs_services
        deployments = self._deployments
        services, wanted = deployments.fleet.survey(), str(request.task_definition)
        revision = (
            self.previous() if wanted == PREVIOUS else self.service.definitions.resolve(wanted)
        )
        stored = deployments.known(services)
        return changing(services, versions_beside(stored, services, request, revision))

    def preview(
        self, found: Preview, request: Request, choice: Choice, *, file: Mapping[str, Any] | None
    ) -> Preview:
        """A file is judged once it is registered."""
        unfit = [] if file else self._reader.refusals(request, choice.base, choice.image)
        others = self._reader.others(request, choice.base, same=found.after == found.before)
        found = replace(found, refusals=(*found.refusals, *unfit), others=others)
        return self._with_other_nodes(found, request, choice, file) if others else found

    def _with_other_nodes(
        self, found: Preview, request: Request, choice: Choice, file: Mapping[str, Any] | None
    ) -> Preview:
        """Add what a task definition of the first service means for the others."""
        services = self._deployments.fleet.survey()
        state = self._deployments.known(services)
        if not (file or edits_first_service(state, services, request, choice.base)):
            return found
        contents = file or self.service.definitions.contents(choice.base, choice.image)
        new = {key: value for key, value in contents.items() if key != "tags"}
        others = OtherNodes(self._deployments.definitions, state, services, new)
        if request.every_node:
            names = and_list([service.name for service in services[1:]])
            found = replace(found, others=f"the same image and changes will be applied to {names}")
        try:
            warnings = others.warnings(every_node=bool(request.every_node))
        except DeploymentRefused as why:
            return replace(found, refusals=(*found.refusals, str(why)))
        return replace(found, warnings=(*found.warnings, *warnings))

    def preview_page(self, preview: Preview) -> str:
        pauses = (one for one in PAUSES.values() if one.name in preview.approve)
        asks = map(self.service.messages.after_approval, pauses)
        course = [
            ("others", preview.others),
            ("nodes", preview.handover or "one at a time, the leader last"),
            *(("approval", f"required before {then}; run `quorumshift approve`") for then in asks),
        ]
        return preview_page(preview, course)

    def why_needed(self) -> str:
        """Without the locks, ECS would finish an unfinished deployment at once."""
        with contextlib.suppress(MissingResource):  # the services are gone
            if self._reader.is_deploying():
                return (
                    "Nothing was removed, because a deployment is in progress or held. Without "
                    "the locks, ECS would stop the old voters immediately. Wait for the "
                    "deployment to finish, or run `quorumshift stop`."
                )
        return ""


VIEWS = GuardViews


def _is_installed(service: Service) -> bool:
    try:
        service.observe_at_once.look(None)
    except ObservationFailed as failure:
        return error_code(failure) != "ResourceNotFoundException"
    return True


def _with_rules(
    nodes: Sequence[NodeRow], found: dict[str, Any], held: Sequence[ServiceTasks]
) -> tuple[NodeRow, ...]:
    """Give each due node the rule that holds it. ``held``: the services of a hold."""
    due, progress = get_mapping(found, "due"), get_mapping(get_mapping(found, "execution"), MARK)
    outdated = {task for one in held for task in one.outdated}
    rules = {one["address"]: due.get("rule") for one in due.get("nodes", ())}
    rules |= {one.address: Rule.HELD.value for one in nodes if one.task in outdated}
    rules |= {one["address"]: one["rule"] for one in progress.get("due", ())}
    return tuple(replace(one, waits_for=rules.get(one.address) or "") for one in nodes)
