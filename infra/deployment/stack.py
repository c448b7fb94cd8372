"""The stack ``<name>-deployment``: everything that deploys the service."""

from __future__ import annotations

from dataclasses import replace

from aws_cdk import CfnOutput, RemovalPolicy, Stack
from aws_cdk import aws_logs as logs
from constructs import Construct

from infra.deployment.codedeploy import CodeDeploy
from infra.deployment.ecs_controller import EcsController, EcsRoles, target_group
from infra.deployment.events import (
    CanarySchedule,
    KeeperSchedule,
    PingSchedules,
    ReconcileRules,
    UndeliveredEvents,
    Waking,
    WatchdogRules,
)
from infra.deployment.functions import Functions
from infra.deployment.image_build import ImageBuild, registry
from infra.deployment.monitoring import (
    Dashboard,
    DeploymentAlarms,
    NotificationTopic,
    OperatingAlarms,
)
from infra.deployment.state_machines import GitHubRole, StateMachines
from infra.deployment.storage import BootstrapTable, SnapshotBucket
from infra.packaging.packages import DATABASE_CA, Artifacts
from infra.permissions.grants import Arns, Grants
from infra.resources import NetworkResources, ServiceResources, TrafficResources, stack_properties
from quorumshift.config import Configuration
from quorumshift.config.keys import CODEDEPLOY
from quorumshift.config.settings import Settings, evidence_group
from quorumshift.domain.deployment.existing_service import ExistingService
from quorumshift.names import KEEP, RECONCILE, SLACK, WAKE, WATCHDOG, Names
from quorumshift.states import CREATE_DEPLOYMENT


class DeploymentStack(Stack):
    """CodeDeploy's group or the service itself, the state machines with their functions, schedules,
    alarms and messages."""

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        network: NetworkResources,
        traffic: TrafficResources,
        service: ServiceResources,
        artifacts: Artifacts,
    ) -> None:
        super().__init__(
            scope,
            f"{configuration.service.name}-deployment",
            **stack_properties(configuration, "deployment", "its blue/green deployments"),
        )
        names = configuration.names
        arns = Arns(self, names)
        undelivered = UndeliveredEvents(self, names).queue
        notifications = NotificationTopic(self, configuration, names)
        alarms = DeploymentAlarms(self, configuration, traffic, notifications.topic)
        roles = None
        engine: list[Construct] = []
        if configuration.deployment.engine != CODEDEPLOY:
            roles = EcsRoles(self, arns, traffic, configuration.adopt)
        elif not configuration.adopt.deployment_group:
            engine = [CodeDeploy(self, configuration, names, arns, service, traffic, alarms.names)]
        if configuration.build.repository:
            ImageBuild(self, configuration, names, arns)
        if configuration.github.repository:
            GitHubRole(self, configuration, names, arns, service.task_roles)
        evidence = self._evidence(configuration)
        days = configuration.raft.snapshot_days
        snapshots = SnapshotBucket(self, days).name if days else ""
        settings = _settings(configuration, names, arns, traffic, snapshots)
        waking = Waking(self, configuration)
        # The variables of one function may have 4 KB, and these two ask no checks.
        own = {WAKE: replace(settings, waits=waking.queue.queue_url, checks=())}
        if roles is not None and configuration.brings_hooks:
            existing = _existing(self, traffic, roles, alarms.names)
            own[CREATE_DEPLOYMENT] = replace(settings, existing=existing, checks=())
        functions = Functions(
            self,
            configuration,
            names,
            network,
            Grants(
                arns,
                service.task_roles,
                configuration.secrets_of_functions,
                (*roles.arns, *configuration.adopt.hook_roles) if roles else (),
                alarms_via_service=configuration.scaling.alarms_via_service,
            ),
            artifacts.code,
            settings.environment(),
            snapshots,
            artifacts.libraries,
            undelivered=undelivered,
            own={name: its.environment() for name, its in own.items()},
        )
        if SLACK in functions.by_name:
            notifications.post_to(functions.by_name[SLACK], undelivered)
        machines = StateMachines(self, names, artifacts.workflows, functions.by_name, waking.queue)
        waking.by(functions.by_name[WAKE], arns)
        made = None
        if roles is not None and configuration.created_for_ecs:
            # ECS asks the hooks as soon as the service is created.
            made = EcsController(
                self, configuration, arns, network, traffic, roles, alarms.names, service.registry
            )
            made.node.add_dependency(functions, machines, evidence)
        WatchdogRules(self, names, arns, functions.by_name[WATCHDOG], undelivered)
        raft, rules = configuration.raft, []
        if raft.reconcile or raft.bootstrap_port:
            reconcile = functions.by_name[RECONCILE]
            rules = [ReconcileRules(self, names, arns, reconcile, undelivered, raft.reconcile)]
        keeper = KeeperSchedule(self, names, arns, functions.by_name[KEEP], undelivered)
        # The schedule fires as soon as it exists (EventBridge Scheduler User Guide, "Rate-based
        # schedules"), and reports what it misses.
        needed = (machines, evidence, notifications.topic, *engine)
        keeper.node.add_dependency(*needed)
        if raft.bootstrap_port:  # that run bootstraps tasks that were there before this stack
            table = BootstrapTable(self, names)
            for caller in (*rules, keeper):
                caller.node.add_dependency(table, *needed)
            if made is not None:  # the events of its first tasks must not be missed
                made.node.add_dependency(*rules)
        CanarySchedule(self, configuration, names, arns, undelivered)
        PingSchedules(self, arns, functions.by_name)
        Dashboard(self, names, arns, traffic)
        OperatingAlarms(self, names, arns, undelivered, notifications.topic)
        self._outputs(names, arns, snapshots)

    def _evidence(self, configuration: Configuration) -> logs.LogGroup:
        """The log in which the hooks keep what they saw."""
        kept = configuration.environment.is_kept
        adopted = configuration.adopted_from_ecs or configuration.adopt.deployment_group
        return logs.LogGroup(
            self,
            # If somebody adopts the service or the deployment group that this very stack has
            # created, CloudFormation would delete it. With another id it first has to create this
            # log group, finds the name taken, and rolls back before it removes anything.
            "EvidenceOfAnAdoptedService" if adopted else "Evidence",
            log_group_name=evidence_group(configuration.names.service),
            retention=logs.RetentionDays.THREE_MONTHS,  # as long as CodeDeploy keeps a deployment
            # Not if the stack is rolled back while it is made: the next try needs the name.
            removal_policy=RemovalPolicy.RETAIN_ON_UPDATE_OR_DELETE
            if kept
            else RemovalPolicy.DESTROY,
        )

    def _outputs(self, names: Names, arns: Arns, snapshots: str) -> None:
        values = {
            "Deploy": arns.state_machine(names.deploy),
            "Handover": arns.state_machine(names.handover),
            "HandOver": arns.state_machine(names.handover),  # its first released name
            "Topic": arns.topic(),
            **({"Snapshots": snapshots} if snapshots else {}),
        }
        for name, value in values.items():
            CfnOutput(self, name, value=value)


def _existing(
    scope: Construct, traffic: TrafficResources, roles: EcsRoles, alarms: list[str]
) -> ExistingService:
    return ExistingService(
        traffic_role=roles.infrastructure.role_arn,
        hook_role=roles.hooks.role_arn,
        groups=(target_group(scope, traffic.blue), target_group(scope, traffic.green)),
        production=traffic.production_listener,
        test=traffic.test_listener,
        alarms=tuple(alarms),
    )


def _settings(
    configuration: Configuration,
    names: Names,
    arns: Arns,
    traffic: TrafficResources,
    snapshots: str,
) -> Settings:
    compares = configuration.compares_metrics
    return Settings.of(
        configuration,
        deploy=arns.state_machine(names.deploy),
        handover=arns.state_machine(names.handover),
        topic=arns.topic(),
        repository=f"{registry()}/{names.repository}",
        listener=traffic.production_listener,
        test_url=traffic.test_url(configuration),
        balancer=traffic.balancer if compares else "",
        target_groups=(traffic.blue.full_name, traffic.green.full_name) if compares else (),
        snapshots=snapshots,
        database_ca=DATABASE_CA if configuration.registry.certificates else "",
    )
