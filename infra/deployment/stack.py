"""Creates the stack ``<name>-deployment``: everything that deploys the service."""

from __future__ import annotations

from dataclasses import replace
from types import MappingProxyType
from typing import cast

from aws_cdk import CfnOutput, CfnResource, Environment, Stack
from aws_cdk import aws_ecs as ecs
from constructs import Construct, IDependable

from quorumshift.config import Configuration
from quorumshift.config.reading import as_stored
from quorumshift.config.settings import Settings
from quorumshift.names import (
    BLUE_GREEN_CONFIG_KEY,
    BLUE_GREEN_DESCRIPTION_SUFFIX,
    KEEP,
    RECONCILE,
    SLACK,
    WAKE,
    WATCHDOG,
    Names,
)
from quorumshift.states import CREATE_DEPLOYMENT, SAVE_SNAPSHOT

from ..packaging.packages import Artifacts
from ..permissions.grants import Arns
from ..resources import (
    NetworkResources,
    ServiceResources,
    TrafficResources,
    build_stack_properties,
)
from .engine import EngineResources, resources_of
from .events import (
    CanarySchedule,
    MaintenanceRules,
    PeriodicSchedule,
    PingSchedule,
    ReconcileRules,
    SnapshotSchedule,
    StackUpdateRule,
    UndeliveredEvents,
    WakeRules,
    WatchdogRules,
    forward_own_alarms,
    match_firing_alarms,
)
from .functions import Functions, settings_of
from .image_build import ImageBuild
from .memory_alarm import add_memory_alarm
from .monitoring import (
    Dashboard,
    DeploymentAlarms,
    NotificationTopic,
    OperatingAlarms,
)
from .state_machines import GitHubRole, StateMachines
from .storage import BootstrapTable, OwnerTable, SnapshotBucket, create_evidence_log


class DeploymentStack(Stack):
    """The engine's resources, the state machines with their functions, and the rules, schedules,
    alarms and notifications."""

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        network: NetworkResources,
        traffic: TrafficResources | None,
        service: ServiceResources,
        artifacts: Artifacts,
        env: Environment | None,
    ) -> None:
        super().__init__(
            scope,
            f"{configuration.service.name}-deployment",
            env=env,
            **build_stack_properties(configuration, "deployment", BLUE_GREEN_DESCRIPTION_SUFFIX),
        )
        self._configuration, names = configuration, configuration.names
        traffic = traffic or TrafficResources.adopted(configuration)
        self._arns = arns = Arns(self, names)
        self._undelivered = UndeliveredEvents(self, names).queue
        notifications = NotificationTopic(self, configuration, names)
        alarms = DeploymentAlarms(self, configuration, traffic, notifications.topic).names
        parts = (self, configuration, arns, network, traffic, service, alarms)
        self._engine = resources_of(configuration)(*parts)
        of_engine = self._engine.create()
        if configuration.build.repository:
            ImageBuild(self, configuration, names, arns)
        if configuration.github.repository:
            GitHubRole(self, configuration, names, arns, service.task_roles)
        adopted = configuration.adopted_from_ecs or configuration.adopt.deployment_group
        evidence = create_evidence_log(self, configuration, adopted=adopted)
        # CloudFormation updates a stack for a resource's metadata, but not for the template's.
        log_group = cast(CfnResource, evidence.node.default_child)
        log_group.add_metadata(BLUE_GREEN_CONFIG_KEY, as_stored(configuration))
        days = configuration.raft.snapshot_days
        daily = bool(configuration.raft.daily_snapshot_days)
        snapshots = SnapshotBucket(self, days, daily=daily).name if days else ""
        settings = settings_of(configuration, arns, traffic, snapshots)
        functions, machines = self._workflows(artifacts, settings)
        if SLACK in functions.by_name:
            notifications.subscribe_function(functions.by_name[SLACK], self._undelivered)
        own_service = self._engine.create_service()
        if own_service is not None:  # its hooks are invoked as soon as it is created
            own_service.node.add_dependency(functions, machines, evidence)
        self._triggers(
            functions, (machines, evidence, notifications.topic, *of_engine), own_service
        )
        forward_own_alarms(self, configuration, notifications.topic, self._undelivered)
        Dashboard(self, names, arns, traffic)
        add_memory_alarm(self, configuration, notifications.topic)
        OperatingAlarms(
            self,
            names,
            arns,
            self._undelivered,
            notifications.topic,
            environment=configuration.environment.name,
        )
        self._outputs(names, arns, snapshots)

    def _workflows(self, artifacts: Artifacts, settings: Settings) -> tuple[Functions, Construct]:
        """Create the functions and the state machines, and what wakes an execution."""
        wake = WakeRules(self, self._configuration)
        # A function's environment is limited to 4 KB, and these run no checks.
        own = {WAKE: replace(settings, waits=wake.queue.queue_url, checks=())}
        if of_starter := self._engine.starter_settings():
            own[CREATE_DEPLOYMENT] = replace(settings, checks=(), **of_starter)
        if routes := self._engine.own_routes:
            own[KEEP] = replace(settings, checks=(), own_routes=routes)
        functions = Functions(self._engine, artifacts, settings, own, self._undelivered)
        names, by_name = self._arns.names, functions.by_name
        machines = StateMachines(self, names, artifacts.workflows, by_name, wake.queue)
        machines.node.add_dependency(OwnerTable(self, names))
        alarms = match_firing_alarms(self._engine.alarms)
        wake.add_rules(by_name[WAKE], {**self._engine.progress_events(), "alarm": alarms})
        return functions, machines

    def _triggers(
        self, functions: Functions, needed: tuple[IDependable, ...], service: Construct | None
    ) -> None:
        """Create the rules and schedules. ``needed``: what a reconciliation needs to exist."""
        arns, undelivered, by_name = self._arns, self._undelivered, functions.by_name
        WatchdogRules(self, arns, by_name[WATCHDOG], undelivered)
        raft, rules = self._configuration.raft, []
        if raft.reconcile or raft.bootstrap_port:
            rules = [ReconcileRules(self, arns, by_name[RECONCILE], undelivered, raft.reconcile)]
        notices = MaintenanceRules(self, arns, by_name[RECONCILE], undelivered, draining=False)
        notices.node.add_dependency(*needed)
        periodic = PeriodicSchedule(self, arns, by_name[KEEP], undelivered)
        # The schedule fires as soon as it exists (EventBridge Scheduler User Guide, "Rate-based
        # schedules"), and reports what it misses.
        periodic.node.add_dependency(*needed)
        if self._engine.own_routes:
            StackUpdateRule(self, arns, by_name[KEEP], undelivered).node.add_dependency(*needed)
        if service is not None:  # a run without the service would end in the dead-letter queue
            periodic.node.add_dependency(service)
        if raft.bootstrap_port:  # its first run bootstraps tasks that are older than this stack
            table = BootstrapTable(self, arns.names)
            for caller in (*rules, periodic):
                caller.node.add_dependency(table, *needed)
            if service is not None:  # the events of its first tasks must not be missed
                service.node.add_dependency(*rules)
        if raft.daily_snapshot_days:
            snapshots = SnapshotSchedule(self, arns, undelivered)
            snapshots.node.add_dependency(by_name[SAVE_SNAPSHOT], *needed)
            if service is not None:
                snapshots.node.add_dependency(service)
        CanarySchedule(self, self._configuration, arns, undelivered)
        PingSchedule(self, arns)

    def _outputs(self, names: Names, arns: Arns, snapshots: str) -> None:
        values = {
            "Deploy": arns.state_machine(names.deploy),
            "Handover": arns.state_machine(names.handover),
            "Topic": arns.topic(),
            **({"Snapshots": snapshots} if snapshots else {}),
        }
        for name, value in values.items():
            CfnOutput(self, name, value=value)


class BlueGreenResources(EngineResources):
    """The base of a blue/green engine's ``Resources``. A service that the stack ``<name>-service``
    creates is CodeDeploy's, until a deployment moves it."""

    deployment_stack = DeploymentStack
    service_export = "ServiceName"
    service_options = MappingProxyType(
        {
            "deployment_controller": ecs.DeploymentController(
                type=ecs.DeploymentControllerType.CODE_DEPLOY
            )
        }
    )
