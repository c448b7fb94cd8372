"""Builds the use cases that keep a cluster healthy between deployments."""

from functools import cached_property, partial
from typing import TYPE_CHECKING

from quorumshift.wiring import Wiring
from quorumshift.wiring.cluster import ClusterWiring
from quorumshift.wiring.deployment import DeploymentWiring

if TYPE_CHECKING:
    from quorumshift.domain.deployment.serving import Routing
    from quorumshift.domain.maintenance.plan import DuePlan
    from quorumshift.ports.system import Journal
    from quorumshift.usecases.repairs.maintenance import Maintainer
    from quorumshift.usecases.repairs.periodic import PeriodicReconciler
    from quorumshift.usecases.repairs.reconcile import NodeReplacer, Reconciler
    from quorumshift.usecases.repairs.route_repair import RouteRepair


class RepairWiring:
    """The reconcilers, and the replacement of single nodes."""

    def __init__(self, shared: Wiring) -> None:
        self.shared = shared
        self._cluster = shared.job(ClusterWiring)
        self._deployment = shared.job(DeploymentWiring)

    @cached_property
    def periodic_reconciler(self) -> PeriodicReconciler:
        from quorumshift.adapters.aws.stepfunctions.handovers import StepFunctionsFollowers
        from quorumshift.domain.handover.cluster_analysis import analyse_cluster
        from quorumshift.usecases.repairs.maintenance import build_redeploy_request
        from quorumshift.usecases.repairs.periodic import PeriodicReconciler

        shared = self.shared
        steps, settings = shared.client("stepfunctions"), shared.settings
        return PeriodicReconciler(
            observer=shared.observer,
            locks=shared.locks,
            deployments=shared.deployments,
            history=shared.deployments,
            handovers=shared.handovers,
            followers=StepFunctionsFollowers(steps, settings.deploy, shared.clock),
            answers=shared.engine.hook_answers(shared.client),
            evidence=shared.evidence,
            finalizer=self._deployment.finalizer,
            scaling=shared.scaling,
            reconciler=self.build_reconciler(),
            replacer=self.replacer,
            sent=shared.sent,
            alerter=self._cluster.alerter,
            routing=self._deployment.routing_check,
            route_repair=self._route_repair if settings.own_routes else None,
            clock=shared.clock,
            policy=shared.policy,
            bootstrapper=self._cluster.bootstrapper,
            maintain=lambda cluster, busy: self.maintainer.run(
                analyse_cluster(cluster, shared.dialect, shared.policy),
                build_redeploy_request,
                busy=busy,
            ),
        )

    def build_reconciler(self) -> Reconciler:
        from quorumshift.usecases.repairs.reconcile import Reconciler

        shared = self.shared
        return Reconciler(shared.handover, shared.handovers, shared.dialect, shared.policy)

    @cached_property
    def replacer(self) -> NodeReplacer:
        from quorumshift.adapters.aws.ecs.service import EcsServiceSize
        from quorumshift.usecases.repairs.reconcile import NodeReplacer

        return NodeReplacer(EcsServiceSize(*self.shared.context.ecs_service), self.shared.scaling)

    @cached_property
    def maintainer(self) -> Maintainer:
        from quorumshift.adapters.aws.ecs.placements import EcsPlacements
        from quorumshift.domain.maintenance.notices import (
            MAX_NOTICES,
            NOTICES,
            ClusterLocation,
            Retirement,
        )
        from quorumshift.domain.maintenance.plan import Circumstances
        from quorumshift.domain.request.freeze import why_frozen
        from quorumshift.usecases.repairs.maintenance import Maintainer

        shared = self.shared
        settings, clock = shared.settings, shared.clock
        region, account = shared.locate("deploy").split(":")[3:5]
        return Maintainer(
            name=shared.messages.service,
            home=ClusterLocation(region, account, settings.cluster, settings.ecs_services),
            tasks=EcsPlacements(shared.client("ecs"), settings.cluster, settings.ecs_services),
            notices=shared.storage.journal(Retirement, NOTICES, most=MAX_NOTICES),
            plans=self.due_plans,
            deploys=shared.sequence("deploy"),
            configured=lambda: Circumstances(
                enabled=settings.replace_due_nodes,
                frozen=why_frozen(settings.freezes, settings.freeze_time_zone, clock.now()),
                needs_approval=bool(settings.approve),
                declines_backups=settings.declines_backups,
            ),
            notifier=shared.notifier,
            sent=shared.sent,
            clock=clock,
        )

    @cached_property
    def due_plans(self) -> Journal[DuePlan]:
        from quorumshift.domain.maintenance.plan import DUE, DuePlan

        return self.shared.storage.journal(DuePlan, DUE, most=1)

    @cached_property
    def _route_repair(self) -> RouteRepair:
        from quorumshift.adapters.aws.ecs.service import describe
        from quorumshift.adapters.aws.listeners import ListenerReader, set_actions
        from quorumshift.usecases.repairs.route_repair import RouteRepair

        shared = self.shared
        elbv2 = shared.client("elbv2")

        def read_routings() -> list[Routing]:
            service = describe(*shared.context.ecs_service)
            readers = (
                ListenerReader(elbv2, partial(str, arn)) for arn in shared.settings.own_routes
            )
            return [routing for reader in readers for routing in reader.read_routings(service)]

        return RouteRepair(
            read_routings, partial(set_actions, elbv2), shared.service, shared.deployments
        )
