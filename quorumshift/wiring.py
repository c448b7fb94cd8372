"""The composition root: builds the adapters and use cases of one service, each on first use.

The caller brings the AWS clients: a Lambda function (``tasks/wiring.py``) or a command
(``LiveService``). What depends on the engine or on the server kind is built in its package.
Every module is imported where it is used, so a function compiles only what it runs.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cached_property, partial
from typing import TYPE_CHECKING, cast

from quorumshift import registry
from quorumshift.engines.base import Context

if TYPE_CHECKING:
    from quorumshift.adapters.access import Access
    from quorumshift.adapters.aws.client import Client
    from quorumshift.adapters.aws.codebuild import CodeBuilds
    from quorumshift.adapters.aws.ecr import EcrImages
    from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection
    from quorumshift.adapters.aws.ecs.scaling import ServiceScaling
    from quorumshift.adapters.aws.ecs.step_tasks import EcsStepTasks
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
    from quorumshift.adapters.aws.listeners import ListenerReader
    from quorumshift.adapters.aws.logs import TaskLogs
    from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
    from quorumshift.adapters.aws.sns import SnsNotifier
    from quorumshift.adapters.aws.stepfunctions.executions import (
        HandoverHistories,
        StepFunctionsExecutions,
    )
    from quorumshift.adapters.aws.stepfunctions.handovers import StepFunctionsHandovers, Waits
    from quorumshift.adapters.slack import SlackNotifier
    from quorumshift.config.checks import OwnCheck
    from quorumshift.config.settings import Settings
    from quorumshift.domain.cluster.launchers import Launchers
    from quorumshift.domain.cluster.observation import ClusterObservation
    from quorumshift.domain.cluster.policy import Capabilities, Policy
    from quorumshift.domain.deployment.progress import Deployment
    from quorumshift.domain.deployment.serving import Routing
    from quorumshift.domain.deployment.stop_records import StopRequest
    from quorumshift.domain.maintenance.plan import DuePlan
    from quorumshift.domain.messages.outcome import Messages
    from quorumshift.domain.snapshots.occasions import CompletedRestore
    from quorumshift.domain.upgrades import IrreversibleUpgrades
    from quorumshift.engines.blue_green import BlueGreen, HandoverPorts
    from quorumshift.engines.blue_green.backups import BackupLog
    from quorumshift.ports.deployments import (
        AlarmReader,
        Deployments,
        DeploymentStarter,
        Evidence,
        ExecutionSequence,
    )
    from quorumshift.ports.guard import Guard
    from quorumshift.ports.raft import (
        CutOffs,
        Fencing,
        MemberRestart,
        RaftControl,
        RestoreInspector,
        RestoreTester,
        TaskChecks,
    )
    from quorumshift.ports.system import Clock, Journal, Notifier, SentMessages, Storage
    from quorumshift.ports.tasks import TaskDiscovery
    from quorumshift.ports.traffic import Probe
    from quorumshift.servers.base import ServerKind
    from quorumshift.usecases.backups.backup_test import BackupTest
    from quorumshift.usecases.backups.snapshots import SnapshotSaver
    from quorumshift.usecases.cluster.alerts import Alerter
    from quorumshift.usecases.cluster.bootstrap import Bootstrapper
    from quorumshift.usecases.cluster.cluster_warnings import ClusterWarnings
    from quorumshift.usecases.cluster.handover import Handover
    from quorumshift.usecases.cluster.observer import Observer
    from quorumshift.usecases.cluster.vote_locks import VoteLocks
    from quorumshift.usecases.deployment.approvals import ApprovalGate, Approver
    from quorumshift.usecases.deployment.blue_repair import BlueRepair
    from quorumshift.usecases.deployment.client_check import LeaderTrial
    from quorumshift.usecases.deployment.command_steps import CommandSteps
    from quorumshift.usecases.deployment.custom_checks import CustomCheckRunner, MetricAnalyzer
    from quorumshift.usecases.deployment.default_trial import DefaultTrial
    from quorumshift.usecases.deployment.deployment_stopper import DeploymentStopper
    from quorumshift.usecases.deployment.ending import Finalizer, TrafficMeter
    from quorumshift.usecases.deployment.hook_checks import HookChecks
    from quorumshift.usecases.deployment.ownership import Ownership
    from quorumshift.usecases.deployment.poll_deployment import DeploymentMonitor
    from quorumshift.usecases.deployment.pre_deploy import PreDeploySteps
    from quorumshift.usecases.deployment.preflight import Preflight
    from quorumshift.usecases.deployment.routing_check import RoutingCheck
    from quorumshift.usecases.recovery.overwriter import Overwriter
    from quorumshift.usecases.recovery.recover import QuorumRecovery
    from quorumshift.usecases.recovery.recovery_lock import RecoveryLock
    from quorumshift.usecases.recovery.restore_checks import RestoreChecks
    from quorumshift.usecases.repairs.maintenance import Maintainer
    from quorumshift.usecases.repairs.periodic import PeriodicReconciler
    from quorumshift.usecases.repairs.reconcile import NodeReplacer, Reconciler
    from quorumshift.usecases.repairs.route_repair import RouteRepair

_STOP_SECONDS = 3
"""How long a stop waits for each response of the log that records who requested it."""
_TABLE_SECONDS = 5
"""How long to wait for DynamoDB, so that an outage doesn't use up a rollback's Lambda timeout."""


def evidence(client: Callable[[str], Client], service: str) -> Evidence:
    """Build the log of the hooks' results. Of the settings it needs only the service's name."""
    from quorumshift.adapters.aws.logs import EvidenceLog
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.config.settings import evidence_group

    return EvidenceLog(client("logs"), evidence_group(service), SystemClock())


class Wiring:
    """All adapters and use cases of one service, each made on first use."""

    def __init__(
        self,
        settings: Settings,
        client: Callable[..., Client],
        *,
        is_command: bool = False,
        locate: Callable[[str], str] | None = None,
        deployed_listener: Callable[[], str] | None = None,
    ) -> None:
        """``client``: AWS service and, optionally, a read timeout in seconds → its client.

        Settings that come from ``quorumshift.toml`` lack the stacks' ARNs. ``locate`` then returns
        the ARN or URI of ``deploy``, ``handover`` or ``repository``, and ``deployed_listener``
        that of the production listener.
        """
        self.settings = settings
        self.client = client
        self.engine = registry.engine(settings.engine)
        self.locate = locate or (lambda resource: getattr(self.settings, resource))
        self._is_command = is_command
        self._deployed_listener = deployed_listener

    @property
    def context(self) -> Context:
        return Context(
            self.settings,
            self.client,
            self.clock,
            self.evidence,
            executions=(lambda: self.executions) if self._is_command else None,
            deployed_listener=self._deployed_listener,
            ports=self,
        )

    @property
    def blue_green(self) -> BlueGreen:
        from quorumshift.engines.blue_green import require_blue_green

        return require_blue_green(self.engine)

    @cached_property
    def clock(self) -> Clock:
        from quorumshift.adapters.clock import SystemClock

        return SystemClock()

    @property
    def policy(self) -> Policy:
        return self.settings.policy

    @cached_property
    def service(self) -> TaskDiscovery:
        return self.engine.discovery(self.context)

    @property
    def server_kind(self) -> ServerKind:
        return registry.server_kind(self.settings.dialect)

    @property
    def upgrades_to_refuse(self) -> IrreversibleUpgrades | None:
        """The server upgrades that a request has to mark as irreversible. This applies only to
        blue/green, which has hooks. A guard treats them as irreversible without being told."""
        has_hooks = self.engine.hooks
        return self.server_kind.find_irreversible_upgrades(self.settings) if has_hooks else None

    @cached_property
    def raft(self) -> RaftControl:
        client = self.server_kind.client(self.settings, self.access, self.client)
        return self.engine.raft(self.context, client)

    @cached_property
    def access(self) -> Access:
        from quorumshift.adapters.access import Access, NodeCredentials
        from quorumshift.adapters.aws.secrets import NodeSecret
        from quorumshift.config.keys import VERIFY_FULL

        settings = self.settings
        secret = settings.raft_secret
        return Access(
            NodeSecret(self.client("secretsmanager"), secret) if secret else NodeCredentials,
            tls=settings.raft_tls == VERIFY_FULL,
            name=settings.raft_tls_name,
        )

    @property
    def dialect(self) -> Capabilities:
        return self.server_kind.capabilities(self.settings.raft_without)

    @cached_property
    def observer(self) -> Observer:
        from quorumshift.usecases.cluster.observer import Observer

        is_blue_green = bool(self.engine.hooks)
        return Observer(
            self.service,
            self.raft,
            self.clock,
            self.policy,
            checks_ownership=is_blue_green,
            passes_health_path=self._passes_health_path if is_blue_green else None,
        )

    def _passes_health_path(self, address: str) -> bool:
        from quorumshift.adapters.http_probe import HttpProbe

        return HttpProbe().get(f"http://{address}{self.settings.health_url}").ok

    @cached_property
    def protection(self) -> EcsTaskProtection:
        from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection

        return EcsTaskProtection(self.client("ecs"), self.settings.cluster, self.clock)

    @cached_property
    def locks(self) -> VoteLocks:
        from quorumshift.usecases.cluster.vote_locks import VoteLocks

        return VoteLocks(self.observer, self.protection, self.policy)

    @cached_property
    def deployments(self) -> Deployments:
        return self.engine.deployments(self.context, self.service)

    @cached_property
    def starter(self) -> DeploymentStarter:
        return self.blue_green.starter(self.context)

    @cached_property
    def definitions(self) -> EcsTaskDefinitions:
        from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions

        return EcsTaskDefinitions(
            self.client("ecs"),
            self.settings.family,
            self.settings.container,
            self.service.live,
            self.deployments.list_successful,
            self.server_kind.environment(self.settings.raft_waits_with),
            self.service.digest,
            self.settings.other_containers,
        )

    @cached_property
    def images(self) -> EcrImages:
        from quorumshift.adapters.aws.ecr import EcrImages

        return EcrImages(
            self.client("ecr"),
            self.locate("repository"),
            self.settings.images_allow,
            any_tag=self.engine.takes_any_tag,
        )

    @cached_property
    def builds(self) -> CodeBuilds:
        from quorumshift.adapters.aws.codebuild import CodeBuilds

        return CodeBuilds(
            self.client("codebuild"),
            self.settings.project,
            self.settings.repository,
            self.client("logs"),
        )

    @cached_property
    def notifier(self) -> Notifier:
        return self.engine.notifier(self.context) or self.topic

    @cached_property
    def topic(self) -> SnsNotifier:
        from quorumshift.adapters.aws.sns import SnsNotifier

        settings = self.settings
        return SnsNotifier(
            self.client("sns"),
            settings.topic,
            settings.service,
            settings.environment_name,
            settings.deploy,
        )

    @cached_property
    def sent(self) -> SentMessages:
        return self.storage.sent

    @cached_property
    def storage(self) -> Storage:
        return self.engine.storage(self.context)

    @cached_property
    def alerter(self) -> Alerter:
        from quorumshift.usecases.cluster.alerts import Alerter

        return Alerter(self.messages.service, self.notifier, self.sent)

    def sequence(self, machine: str) -> ExecutionSequence:
        """``machine``: ``deploy`` or ``handover``."""
        from quorumshift.adapters.aws.stepfunctions.sequence import StepFunctionsSequence

        return StepFunctionsSequence(self.client("stepfunctions"), self.locate(machine))

    @cached_property
    def due_plans(self) -> Journal[DuePlan]:
        from quorumshift.domain.maintenance.plan import DUE, DuePlan

        return self.storage.journal(DuePlan, DUE, most=1)

    @cached_property
    def completed_restores(self) -> Journal[CompletedRestore]:
        from quorumshift.domain.snapshots.occasions import (
            COMPLETED_RESTORES_JOURNAL,
            CompletedRestore,
        )

        return self.storage.journal(CompletedRestore, COMPLETED_RESTORES_JOURNAL, most=20)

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

        settings, clock = self.settings, self.clock
        region, account = self.locate("deploy").split(":")[3:5]
        return Maintainer(
            name=self.messages.service,
            home=ClusterLocation(region, account, settings.cluster, settings.ecs_services),
            tasks=EcsPlacements(self.client("ecs"), settings.cluster, settings.ecs_services),
            notices=self.storage.journal(Retirement, NOTICES, most=MAX_NOTICES),
            plans=self.due_plans,
            deploys=self.sequence("deploy"),
            configured=lambda: Circumstances(
                enabled=settings.replace_due_nodes,
                frozen=why_frozen(settings.freezes, settings.freeze_time_zone, clock.now()),
                needs_approval=bool(settings.approve),
                declines_backups=settings.declines_backups,
            ),
            notifier=self.notifier,
            sent=self.sent,
            clock=clock,
        )

    def evidence(self) -> Evidence:
        return self.storage.evidence

    @cached_property
    def slack(self) -> SlackNotifier:
        from quorumshift.adapters.aws.secrets import WebhookSecret
        from quorumshift.adapters.slack import SlackNotifier

        secret = self.settings.slack_secret
        webhook = WebhookSecret(self.client("secretsmanager"), secret)
        return SlackNotifier(webhook, secret, self.clock)

    @cached_property
    def handovers(self) -> StepFunctionsHandovers:
        from quorumshift.adapters.aws.stepfunctions.handovers import StepFunctionsHandovers

        return StepFunctionsHandovers(self.client("stepfunctions"), self.locate("handover"))

    @cached_property
    def waits(self) -> Waits:
        from quorumshift.adapters.aws.stepfunctions.handovers import Waits

        clients = self.client("sqs"), self.client("stepfunctions")
        return Waits(*clients, self.settings.waits, self.clock)

    @cached_property
    def scaling(self) -> ServiceScaling:
        from quorumshift.adapters.aws.ecs.scaling import ServiceScaling

        settings = self.settings
        return ServiceScaling(
            self.client("application-autoscaling"), settings.cluster, settings.service
        )

    @cached_property
    def replacer(self) -> NodeReplacer:
        from quorumshift.adapters.aws.ecs.service import EcsServiceSize
        from quorumshift.usecases.repairs.reconcile import NodeReplacer

        return NodeReplacer(EcsServiceSize(*self.context.ecs_service), self.scaling)

    @cached_property
    def preflight(self) -> Preflight:
        from quorumshift.usecases.deployment.preflight import Preflight

        return Preflight(self.deployments, self.handovers, self.clock)

    @cached_property
    def handover(self) -> Handover:
        from quorumshift.adapters.aws.ecs.service import EcsServiceSize
        from quorumshift.usecases.cluster.handover import Handover

        return Handover(
            self.observer,
            self.raft,
            self.locks,
            self.deployments,
            self.clock,
            self.policy,
            stop_task=EcsServiceSize(*self.context.ecs_service).stop,
            tester=None if self.settings.declines_backups else self.restore_tester,
            requires_checksums=self.settings.requires_checksums,
        )

    @cached_property
    def alarms(self) -> AlarmReader:
        return self.engine.alarms(self.context)

    def find_blue_alarms(self) -> list[str]:
        """Return the alarms that ``allowDegraded`` ignores. Call it only between deployments."""
        from quorumshift.adapters.aws.alarms import find_serving_alarms

        names = [alarm.name for alarm in self.alarms.describe() if not alarm.off]
        route = self.traffic_meter.route.read_target_groups()
        return find_serving_alarms(self.client("cloudwatch"), names, route)

    @cached_property
    def blue_repair(self) -> BlueRepair:
        from quorumshift.usecases.deployment.blue_repair import BlueRepair

        return BlueRepair(
            self.observer,
            self.handover,
            self.deployments,
            self.handovers,
            self.dialect,
            self.clock,
            self.policy,
        )

    @cached_property
    def monitor(self) -> DeploymentMonitor:
        from quorumshift.usecases.deployment.poll_deployment import DeploymentMonitor

        return DeploymentMonitor(
            observer=self.observer,
            locks=self.locks,
            deployments=self.deployments,
            green_tasks=self.service,
            alarms=self.alarms,
            target_groups=self.blue_green.target_groups(self.context),
            evidence=self.evidence(),
            handovers=self.handovers,
            clock=self.clock,
            policy=self.policy,
            custom_checks=self.own_checks,
            has_hook_per_step=self.blue_green.has_hook_per_step,
            leader_trial=self.leader_trial,
            analyzer=self._analyzer() if self.metric_checks else None,
            task_checks=self.task_checks,
        )

    @property
    def metric_checks(self) -> tuple[OwnCheck, ...]:
        """The team's own checks that compare metrics."""
        return tuple(check for check in self.settings.checks if check.holds)

    def _analyzer(self) -> MetricAnalyzer:
        from quorumshift.adapters.aws.checks import CloudWatchMetrics
        from quorumshift.usecases.deployment.custom_checks import MetricAnalyzer

        return MetricAnalyzer(
            checks=self.metric_checks,
            balancer=self.settings.balancer,
            groups=self.settings.target_groups,
            metrics=CloudWatchMetrics(self.client("cloudwatch")),
            route=self.traffic_meter.route,
            tasks=self.service,
            evidence=self.evidence(),
        )

    def votes_may_move(self, deployment: Deployment) -> bool:
        """Whether the deployment passed the team's metric checks. Raises ``Transient``."""
        if not self.metric_checks:
            return True
        from quorumshift.usecases.deployment.custom_checks import votes_may_move

        return votes_may_move(deployment, self.evidence())

    @cached_property
    def own_checks(self) -> CustomCheckRunner | None:
        """Runs the team's own paths and functions. ``None``: it has none."""
        settings = self.settings
        asked = tuple(one for one in settings.checks if not (one.holds or one.is_pre_deploy))
        if not asked:
            return None
        from quorumshift.adapters.aws.checks import LambdaCheckFunctions
        from quorumshift.adapters.http_probe import HttpProbe
        from quorumshift.usecases.deployment.custom_checks import CustomCheckRunner

        return CustomCheckRunner(
            checks=asked,
            service=settings.service,
            family=settings.family,
            test_url=settings.test_url,
            functions=LambdaCheckFunctions(partial(self.client, "lambda")),
            probe=HttpProbe(host=settings.host),
            clock=self.clock,
        )

    @cached_property
    def pre_deploy_steps(self) -> PreDeploySteps:
        from quorumshift.adapters.aws.checks import LambdaCheckFunctions
        from quorumshift.usecases.deployment.pre_deploy import PreDeploySteps

        return PreDeploySteps(
            steps=tuple(check for check in self.settings.checks if check.is_pre_deploy),
            service=self.settings.service,
            functions=LambdaCheckFunctions(partial(self.client, "lambda")),
            deployments=self.deployments,
            alarms=self.alarms,
            preflight=self.preflight,
            ownership=self.ownership,
            clock=self.clock,
        )

    @cached_property
    def command_steps(self) -> CommandSteps:
        from quorumshift.usecases.deployment.command_steps import CommandSteps

        steps = tuple(check for check in self.settings.checks if check.is_pre_deploy)
        return CommandSteps(steps, self._step_tasks, self.ownership, self.clock)

    @property
    def _step_tasks(self) -> EcsStepTasks:
        from quorumshift.adapters.aws.ecs.step_tasks import EcsStepTasks

        settings = self.settings
        return EcsStepTasks(
            self.client("ecs"),
            settings.cluster,
            settings.service,
            settings.family,
            settings.container,
            raft_ports=(settings.raft_port, settings.raft_peer_port),
        )

    def recovery_lock(self, name_table: Callable[[str], str]) -> RecoveryLock:
        """Return the lock in the table that ``name_table`` names after the service."""
        from quorumshift.adapters.aws.table import DynamoTable
        from quorumshift.usecases.recovery.recovery_lock import RecoveryLock

        client = self.client("dynamodb", _TABLE_SECONDS)
        return RecoveryLock(DynamoTable(client, name_table(self.settings.store)), self.clock)

    @cached_property
    def ownership(self) -> Ownership:
        from quorumshift.adapters.aws.table import DynamoTable
        from quorumshift.config.checks import list_command_timeouts
        from quorumshift.config.settings import owner_table
        from quorumshift.domain.deployment.ownership import MAX_FUNCTION_STEPS_SECONDS
        from quorumshift.usecases.deployment.ownership import Ownership

        table = DynamoTable(
            self.client("dynamodb", _TABLE_SECONDS), owner_table(self.settings.store)
        )
        return Ownership(
            table,
            self.executions.is_running,
            self.deployments,
            self.clock,
            list_step_tasks=lambda: self._step_tasks.list_unfinished(),
            wait_seconds=MAX_FUNCTION_STEPS_SECONDS
            + sum(list_command_timeouts(self.settings.checks)),
        )

    @cached_property
    def executions(self) -> StepFunctionsExecutions:
        from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions

        return StepFunctionsExecutions(self.client("stepfunctions"), self.locate("deploy"))

    @cached_property
    def snapshots(self) -> SnapshotSaver:
        from quorumshift.usecases.backups.snapshots import SnapshotSaver

        source = self.server_kind.snapshots(self.settings, self.access)
        return SnapshotSaver(self.observer, source, self._saved, self.policy, self._cut_offs)

    @property
    def _cut_offs(self) -> CutOffs | None:
        from quorumshift.adapters.aws.snapshot_bucket import BucketFile
        from quorumshift.domain.snapshots.occasions import CUT_OFFS_KEY

        if not (
            self.settings.snapshots and self.settings.raft_secure and self.server_kind.has_cut_offs
        ):
            return None
        file = BucketFile(self.client("s3"), self.settings.snapshots, CUT_OFFS_KEY)
        return self.server_kind.cut_offs(self.settings, self.access, file)

    @property
    def backup_log(self) -> BackupLog:
        from quorumshift.engines.blue_green.backups import BackupLog

        return BackupLog(self.storage, self.clock)

    @property
    def _saved(self) -> SnapshotBucket:
        from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket

        return SnapshotBucket(self.client("s3"), self.settings.snapshots)

    @cached_property
    def finalizer(self) -> Finalizer:
        from quorumshift.usecases.deployment.ending import Finalizer

        return Finalizer(
            observer=self.observer,
            locks=self.locks,
            deployments=self.deployments,
            scaling=self.scaling,
            builds=self.builds,
            policy=self.policy,
        )

    @cached_property
    def _production_listener(self) -> ListenerReader:
        from quorumshift.adapters.aws.listeners import ListenerReader

        find = partial(self.blue_green.production_route, self.context)
        return ListenerReader(self.client("elbv2"), find, self.settings.rule_groups)

    @cached_property
    def traffic_meter(self) -> TrafficMeter:
        from quorumshift.usecases.deployment.ending import TrafficMeter

        return TrafficMeter(self._production_listener, self.service, self.clock)

    @cached_property
    def routing_check(self) -> RoutingCheck:
        from quorumshift.adapters.aws.ecs.service import describe
        from quorumshift.usecases.deployment.routing_check import RoutingCheck

        return RoutingCheck(
            lambda: self._production_listener.read_routings(describe(*self.context.ecs_service)),
            lambda: self.blue_green.read_required_test_routes(self.context),
            self.service,
            self.deployments,
        )

    @cached_property
    def _route_repair(self) -> RouteRepair:
        from quorumshift.adapters.aws.ecs.service import describe
        from quorumshift.adapters.aws.listeners import ListenerReader, set_actions
        from quorumshift.usecases.repairs.route_repair import RouteRepair

        elbv2 = self.client("elbv2")

        def read_routings() -> list[Routing]:
            service = describe(*self.context.ecs_service)
            readers = (ListenerReader(elbv2, partial(str, arn)) for arn in self.settings.own_routes)
            return [routing for reader in readers for routing in reader.read_routings(service)]

        return RouteRepair(
            read_routings, partial(set_actions, elbv2), self.service, self.deployments
        )

    def list_other_routes(self) -> list[str]:
        """Return the listeners and rules that a deployment would leave on the old tasks."""
        from quorumshift.adapters.aws.listeners import ListenerRoute

        reader = ListenerRoute(self.client("elbv2"), self.settings.listener, self.settings.test_url)
        return reader.list_other_routes(self._production_listener.read_routings({}))

    def find_unshifted_traffic(self, deployment: str) -> str:
        """Return why an adopted listener prevents the handover, or "". Raises ``Transient``."""
        if not self.settings.rule_groups:
            return ""
        from quorumshift.adapters.aws.ecs.service import describe
        from quorumshift.adapters.aws.listeners import find_green_groups
        from quorumshift.usecases.deployment.routing_check import ShiftCheck

        return ShiftCheck(
            lambda: self._production_listener.read_routings({}),
            lambda: find_green_groups(describe(*self.context.ecs_service), deployment),
            self.clock,
        ).find_problem()

    @cached_property
    def bootstrapper(self) -> Bootstrapper | None:
        """Bootstraps the Raft cluster. ``None``: the service does that itself."""
        settings = self.settings
        if not settings.bootstrap_port:
            return None
        from quorumshift.adapters.aws.bootstrap_table import BootstrapTable
        from quorumshift.adapters.bootstrap_port import BootstrapPort
        from quorumshift.config.settings import bootstrap_table
        from quorumshift.usecases.cluster.bootstrap import Bootstrapper

        return Bootstrapper(
            service=self.messages.service,
            observer=self.observer,
            store=BootstrapTable(self.client("dynamodb"), bootstrap_table(settings.store)),
            tasks=BootstrapPort(settings.bootstrap_port, self._control_access),
            notifier=self.notifier,
            sent=self.sent,
            clock=self.clock,
        )

    def _reconciler(self) -> Reconciler:
        from quorumshift.usecases.repairs.reconcile import Reconciler

        return Reconciler(self.handover, self.handovers, self.dialect, self.policy)

    @cached_property
    def periodic_reconciler(self) -> PeriodicReconciler:
        from quorumshift.adapters.aws.stepfunctions.handovers import StepFunctionsFollowers
        from quorumshift.domain.handover.cluster_analysis import analyse_cluster
        from quorumshift.usecases.repairs.maintenance import build_redeploy_request
        from quorumshift.usecases.repairs.periodic import PeriodicReconciler

        steps, settings = self.client("stepfunctions"), self.settings
        return PeriodicReconciler(
            observer=self.observer,
            locks=self.locks,
            deployments=self.deployments,
            history=self.deployments,
            handovers=self.handovers,
            followers=StepFunctionsFollowers(steps, settings.deploy, self.clock),
            answers=self.engine.hook_answers(self.client),
            evidence=self.evidence,
            finalizer=self.finalizer,
            scaling=self.scaling,
            reconciler=self._reconciler(),
            replacer=self.replacer,
            sent=self.sent,
            alerter=self.alerter,
            routing=self.routing_check,
            route_repair=self._route_repair if settings.own_routes else None,
            clock=self.clock,
            policy=self.policy,
            bootstrapper=self.bootstrapper,
            maintain=lambda cluster, busy: self.maintainer.run(
                analyse_cluster(cluster, self.dialect, self.policy),
                build_redeploy_request,
                busy=busy,
            ),
        )

    @property
    def recovery_port(self) -> MemberRestart | None:
        """Calls the tasks' recovery port, or is ``None`` if the service has none."""
        from quorumshift.adapters.control_port import RecoveryPort

        if not (port := self.settings.recovery_port):
            return None
        return RecoveryPort(port, self._control_access, self._find_used_revision, self._cut_offs)

    @property
    def _control_access(self) -> Access | None:
        """The TLS of the launchers' control port, which only ``raft.secure`` guarantees."""
        return self.access if self.settings.raft_secure else None

    def _find_used_revision(self) -> int:
        checks = self._restore_checks if self.settings.launcher else None
        return checks.find_used_revision() if checks else 0

    @property
    def warnings(self) -> ClusterWarnings:
        from quorumshift.usecases.cluster.cluster_warnings import ClusterWarnings

        certificates = None
        if self.access.speaks_tls:
            from quorumshift.adapters.certificates import NodeCertificates

            certificates = NodeCertificates(self.access, self.settings.raft_port)
        tasks = self.task_checks if self.settings.raft_secret else None
        is_own_code = self.server_kind.is_own_code
        wants_checksums = is_own_code and not self.settings.declines_backups
        return ClusterWarnings(self.raft, certificates, tasks, wants_checksums, is_own_code)

    @property
    def task_checks(self) -> TaskChecks | None:
        """Asks the launchers about their tasks, or is ``None`` unless they can answer."""
        return self.server_kind.task_checks(self.settings, self.access)

    @cached_property
    def recovery(self) -> QuorumRecovery:
        from quorumshift.usecases.recovery.recover import (
            QuorumRecovery,
            find_running_empty_deployment,
        )

        return QuorumRecovery(
            observer=self.observer,
            restart=self.recovery_port,
            snapshots=self._saved if self.settings.snapshots else None,
            reconciler=self._reconciler(),
            clock=self.clock,
            policy=self.policy,
            bootstrapper=self.bootstrapper,
            overwriter=self._overwriter,
            find_empty_deployment=partial(find_running_empty_deployment, self.deployments)
            if self.engine.hooks
            else None,
            checks=self._restore_checks,
            saver=self.snapshots if self.settings.snapshots else None,
            cut_offs=self._cut_offs,
        )

    @property
    def fetch_launchers(self) -> Callable[[Sequence[str]], Launchers] | None:
        """Asks the tasks' launchers for their versions, or is ``None`` if the image has none."""
        from quorumshift.adapters.control_port import RecoveryPort

        port = self.settings.recovery_port or self.settings.bootstrap_port
        return RecoveryPort(port).fetch_launchers if port and self.settings.launcher else None

    @property
    def _restore_checks(self) -> RestoreChecks | None:
        from quorumshift.adapters.control_port import RecoveryPort
        from quorumshift.usecases.recovery.restore_checks import RestoreChecks

        if not (self.settings.snapshots and self.settings.recovery_port):
            return None
        can_inspect = hasattr(self.raft, "read_snapshot_version")
        inspector = cast("RestoreInspector", self.raft) if can_inspect else None
        port = RecoveryPort(self.settings.recovery_port)
        fetch_restored = port.fetch_restored_checksums if self.server_kind.is_own_code else None
        return RestoreChecks(
            inspector,
            self._saved,
            self.fetch_launchers,
            fetch_restored=fetch_restored,
            tester=self.restore_tester,
        )

    @property
    def _overwriter(self) -> Overwriter | None:
        from quorumshift.adapters.aws.ecs.service import EcsServiceSize
        from quorumshift.usecases.recovery.overwriter import (
            Overwriter,
            describe_deployment_activity,
        )

        tasks = self.recovery_port
        if not (tasks and self.settings.snapshots and hasattr(self.raft, "fence")):
            return None
        return Overwriter(
            observer=self.observer,
            discovery=self.service,
            raft=cast("Fencing", self.raft),
            tasks=tasks,
            snapshots=self._saved,
            saver=self.snapshots,
            stop_task=EcsServiceSize(*self.context.ecs_service).stop,
            why_busy=lambda: describe_deployment_activity(
                self.sequence("deploy"), self.deployments
            ),
            clock=self.clock,
            policy=self.policy,
        )

    @cached_property
    def approval_gate(self) -> ApprovalGate:
        from quorumshift.domain.messages.console import link_to_dashboard
        from quorumshift.usecases.deployment.approvals import ApprovalGate

        settings = self.settings
        link = link_to_dashboard(settings.dashboard, settings.deploy, by_region=settings.by_region)
        return ApprovalGate(
            settings.service, settings.test_url, link, self.evidence(), self.notifier, self.clock
        )

    @property
    def handover_ports(self) -> HandoverPorts:
        from quorumshift.engines.blue_green import HandoverPorts

        return HandoverPorts(
            self.observer,
            self.deployments,
            self.handovers,
            self.clock,
            self.settings.termination_wait_minutes,
            self.votes_may_move,
            self.approval_gate.before_handover,
            self.alarms,
        )

    @cached_property
    def messages(self) -> Messages:
        return self.engine.messages(self.settings)

    @cached_property
    def approver(self) -> Approver:
        from quorumshift.usecases.deployment.approvals import Approver

        answers, then = self.engine.hook_answers(self.client), self.messages.after_approval
        return Approver(self.evidence(), answers, self.handovers, self.clock, then)

    @property
    def _trial_probe(self) -> Probe:
        from quorumshift.adapters.http_probe import HttpProbe

        settings = self.settings
        if settings.trial_grpc:  # only then do the functions have its library
            from quorumshift.adapters.grpc import GrpcProbe

            return GrpcProbe(settings.test_url, host=settings.host)
        return HttpProbe(host=settings.host)

    @cached_property
    def leader_trial(self) -> LeaderTrial | None:
        """Tests a green leader, or is ``None`` unless the team writes the server."""
        if not self.server_kind.is_own_code:
            return None
        from quorumshift.usecases.deployment.client_check import LeaderTrial
        from quorumshift.usecases.deployment.trial_requests import TrialRequests

        settings = self.settings
        requests = TrialRequests(
            self._trial_probe,
            settings.test_url,
            settings.trial_path,
            settings.websocket_path,
            port=0 if settings.trial_grpc else settings.port,
        )
        return LeaderTrial(requests, self.raft, self.clock, self._default_trial)

    @property
    def _default_trial(self) -> DefaultTrial | None:
        """Tests a team's own HTTP server, unless its trial path is more than the health check."""
        from quorumshift.usecases.deployment.default_trial import DefaultTrial

        settings = self.settings
        path = settings.trial_path
        has_own_path = path and settings.health_url != f":{settings.port}{path}"
        if has_own_path or settings.trial_grpc or not self.server_kind.is_own_code:
            return None
        return DefaultTrial(self._trial_probe, settings.port, self.evidence)

    @cached_property
    def restore_tester(self) -> RestoreTester | None:
        """Has a node test a snapshot, or is ``None`` unless the team writes the server."""
        return self.server_kind.restore_tester(self.settings, self.access)

    @property
    def _backup_test(self) -> BackupTest | None:
        from quorumshift.usecases.backups.backup_test import BackupTest

        if not self.restore_tester:
            return None
        store = self._saved if self.settings.snapshots else None
        return BackupTest(store, self.restore_tester, self.clock, self.settings.requires_checksums)

    @cached_property
    def checks(self) -> HookChecks:
        from quorumshift.adapters.aws.checks import CloudWatchMetrics
        from quorumshift.usecases.deployment.hook_checks import (
            HookChecks,
            LoadTestSettings,
            ServiceEndpoints,
        )
        from quorumshift.usecases.deployment.listener_switch import ListenerSwitch

        settings = self.settings
        probe = self._trial_probe
        route = self.blue_green.test_route(self.context)
        metrics = CloudWatchMetrics(self.client("cloudwatch"))
        return HookChecks(
            observer=self.observer,
            locks=self.locks,
            discovery=self.service,
            green_tasks=self.service,
            deployments=self.deployments,
            definitions=self.definitions,
            images=self.images,
            probe=probe,
            default_trial=self._default_trial,
            route=route,
            switch=ListenerSwitch(route, probe, metrics, self.clock),
            clock=self.clock,
            policy=self.policy,
            upgrades=self.upgrades_to_refuse,
            fetch_launchers=self.fetch_launchers,
            tasks=self.task_checks if settings.raft_secret else None,
            addresses=ServiceEndpoints(
                health_url=settings.health_url,
                test_url=settings.test_url,
                trial_path=settings.trial_path,
                websocket_path=settings.websocket_path,
                port=0 if settings.trial_grpc else settings.port,
                listener_seconds=settings.trial_listener_seconds,
            ),
            load_test=LoadTestSettings(
                settings.trial_requests, settings.trial_seconds, settings.trial_p99_ms
            ),
            custom_checks=self.own_checks,
            backup_test=self._backup_test,
        )

    # What only commands use.

    @cached_property
    def node_by_node(self) -> Guard | None:
        """``None``: the engine shifts traffic."""
        reader = self.engine.reader_class()
        return reader(self.deployments, self.executions, self.definitions) if reader else None

    @cached_property
    def handover_histories(self) -> HandoverHistories:
        from quorumshift.adapters.aws.stepfunctions.executions import HandoverHistories

        return HandoverHistories(self.client("stepfunctions"), self.locate("handover"))

    def task_logs(self, revision: str) -> TaskLogs:
        from quorumshift.adapters.aws.logs import TaskLogs

        contents = self.definitions.contents(revision)
        return TaskLogs(self.client("logs"), contents, self.definitions.container_name(contents))

    def stopper(
        self,
        request: StopRequest,
        observe: Callable[[str], ClusterObservation],
        notify: Callable[[str], None],
    ) -> DeploymentStopper:
        from quorumshift.usecases.deployment.deployment_stopper import DeploymentStopper

        impatient = self.context._replace(client=lambda name, *_: self.client(name, _STOP_SECONDS))
        return (self.engine.stopper_class() or DeploymentStopper)(
            executions=self.executions,
            deployments=self.deployments,
            observe=observe,
            clock=self.clock,
            request=request,
            show_progress=notify,
            evidence=self.engine.storage(impatient).evidence,
        )
