"""Creates the stack ``<name>-deployment`` for an engine that shifts no traffic: the guard.

It has only what the configuration uses, so that many clusters fit into one account. For adopted
services it is the only stack, and it defines nothing of theirs.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from aws_cdk import CfnOutput, CfnResource, Environment, Stack
from aws_cdk import aws_ec2 as ec2
from aws_cdk import aws_iam as iam
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.names import GUARD_DESCRIPTION_SUFFIX, KEEP, RECONCILE, RELEASE_LOCKS, SLACK
from quorumshift.states import OBSERVE
from quorumshift_guard.infra.resources import GuardMachines, GuardSchedules, GuardTable

if TYPE_CHECKING:
    from infra import resources as imported_resources
    from infra.deployment.engine import resources_of
    from infra.deployment.events import (
        SERVICE_ACTION,
        MaintenanceRules,
        ReconcileRules,
        UndeliveredEvents,
        forward_own_alarms,
        share_invoke_permission,
    )
    from infra.deployment.functions import Functions, settings_of
    from infra.deployment.image_build import ImageBuild
    from infra.deployment.memory_alarm import add_memory_alarm
    from infra.deployment.monitoring import Dashboard, NotificationTopic, OperatingAlarms
    from infra.deployment.state_machines import GitHubRole
    from infra.deployment.storage import BootstrapTable, SnapshotBucket, create_evidence_log
    from infra.network import SecurityGroups
    from infra.packaging.packages import Artifacts
    from infra.permissions.grants import Arns
    from infra.resources import (
        NetworkResources,
        ServiceResources,
        TrafficResources,
        build_stack_properties,
    )
else:
    from quorumshift._infra.deployment.engine import resources_of
    from quorumshift._infra.deployment.events import (
        SERVICE_ACTION,
        MaintenanceRules,
        ReconcileRules,
        UndeliveredEvents,
        forward_own_alarms,
        share_invoke_permission,
    )
    from quorumshift._infra.deployment.functions import Functions, settings_of
    from quorumshift._infra.deployment.image_build import ImageBuild
    from quorumshift._infra.deployment.memory_alarm import add_memory_alarm
    from quorumshift._infra.deployment.monitoring import (
        Dashboard,
        NotificationTopic,
        OperatingAlarms,
    )
    from quorumshift._infra.deployment.state_machines import GitHubRole
    from quorumshift._infra.deployment.storage import (
        BootstrapTable,
        SnapshotBucket,
        create_evidence_log,
    )
    from quorumshift._infra.network import SecurityGroups
    from quorumshift._infra.packaging.packages import Artifacts
    from quorumshift._infra.permissions.grants import Arns
    from quorumshift._infra.resources import (
        NetworkResources,
        ServiceResources,
        TrafficResources,
        build_stack_properties,
    )

    from quorumshift._infra import resources as imported_resources


_SERVICE_EVENTS = (SERVICE_ACTION, "ECS Deployment State Change")
_REACH_SECONDS = 200
"""New rules and roles need a moment, and a new cluster its bootstrap."""
_TABLE_SECONDS = 60
"""New rights need a moment."""
_RELEASE_SECONDS = 1200
"""Lambda tries a function that dies three times."""


class GuardStack(Stack):
    """The state machines with their functions, and the rules, schedules, alarms and
    notifications."""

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
            **build_stack_properties(configuration, "deployment", GUARD_DESCRIPTION_SUFFIX),
        )
        names = configuration.names
        arns = Arns(self, names, configuration.cluster.services)
        if configuration.reaches_nodes and not network.functions:
            network = replace(network, functions=self._security_group(configuration))
        undelivered = UndeliveredEvents(self, names).queue
        notifications = NotificationTopic(self, configuration, names)
        alarms, traffic = list(configuration.alarms.own), traffic or TrafficResources.absent()
        parts = (self, configuration, arns, network, traffic, service, alarms)
        engine = resources_of(configuration)(*parts)
        engine.create()
        if configuration.build.repository:
            ImageBuild(self, configuration, names, arns)
        if configuration.github.repository:
            GitHubRole(self, configuration, names, arns, service.task_roles)
        if configuration.raft.bootstrap_port:
            BootstrapTable(self, names)
        table = GuardTable(self, configuration)
        log = create_evidence_log(self, configuration, adopted=configuration.adopt.service)
        days = configuration.raft.snapshot_days
        daily = bool(configuration.raft.daily_snapshot_days)
        snapshots = SnapshotBucket(self, days, daily=daily).name if days else ""
        settings = settings_of(configuration, arns, traffic, snapshots)
        functions = Functions(engine, artifacts, settings, {}, undelivered)
        by_name = functions.by_name
        for function in by_name.values():
            function.node.add_dependency(table)
        if SLACK in by_name:
            notifications.subscribe_function(by_name[SLACK], undelivered)
        GuardMachines(self, arns, by_name)
        self._check_table(functions, names.function(RECONCILE), log)
        needed = self.node.children
        rules = ReconcileRules(
            self,
            arns,
            by_name[RECONCILE],
            undelivered,
            reconciles=True,
            service_events=_SERVICE_EVENTS,
        )
        maintenance = MaintenanceRules(self, arns, by_name[RECONCILE], undelivered)
        share_invoke_permission(by_name[RECONCILE], arns, rules, maintenance)
        schedules = GuardSchedules(self, configuration, arns, by_name[KEEP], undelivered)
        # The schedule fires as soon as it exists (EventBridge Scheduler User Guide, "Rate-based
        # schedules"). The queue's policy names the rules, so they cannot wait for it.
        for trigger in (rules, maintenance, schedules):
            trigger.node.add_dependency(*(one for one in needed if one != undelivered.node.scope))
        if configuration.adopt.vpc:
            self._check_installation(configuration, functions)
        self._release_on_deletion(configuration, functions, service)
        forward_own_alarms(self, configuration, notifications.topic, undelivered)
        Dashboard(self, names, arns, None)
        add_memory_alarm(self, configuration, notifications.topic)
        OperatingAlarms(
            self,
            names,
            arns,
            undelivered,
            notifications.topic,
            environment=configuration.environment.name,
            cleanup_function=names.function(RECONCILE),
        ).add_ok_notifications()
        outputs = {
            "Deploy": settings.deploy,
            "Handover": settings.handover,
            "Topic": settings.topic,
            "Snapshots": snapshots,
        }
        for name, value in outputs.items():
            if value:
                CfnOutput(self, name, value=value)

    def _security_group(self, configuration: Configuration) -> str:
        """Create the functions' group. The rules that admit it to the adopted tasks are resources
        of this stack, and go with it."""
        vpc = imported_resources.import_vpc(self, configuration.adopt.vpc)
        group: ec2.ISecurityGroup = SecurityGroups(self, configuration, vpc, (), ()).functions
        CfnOutput(self, "FunctionsSecurityGroup", value=group.security_group_id)
        return group.security_group_id

    def _check_table(self, functions: Functions, reconciler: str, log: Construct) -> None:
        """Create the resource that moves an earlier release's records into the table. It fails the
        update that adds it if the functions cannot reach DynamoDB, and the old guard stays."""
        CfnResource(
            self,
            "StateMigrated",
            type="AWS::CloudFormation::CustomResource",
            properties={
                "ServiceToken": functions.by_name[RELEASE_LOCKS].function_arn,
                "ServiceTimeout": _RELEASE_SECONDS,
                "Migrator": reconciler,
                "Seconds": _TABLE_SECONDS,
            },
        ).node.add_dependency(functions.by_name[RECONCILE], log)

    def _check_installation(self, configuration: Configuration, functions: Functions) -> None:
        """Create the resource that fails a first installation if the functions cannot reach ECS or
        the nodes. It comes after the schedule, which may have to bootstrap the cluster."""
        before = self.node.children
        CfnResource(
            self,
            "Reachable",
            type="AWS::CloudFormation::CustomResource",
            properties={
                "ServiceToken": functions.by_name[RELEASE_LOCKS].function_arn,
                "ServiceTimeout": _RELEASE_SECONDS,
                "Observer": configuration.names.function(OBSERVE),
                "Nodes": "running" if configuration.adopt.service else "new",
                "Seconds": _REACH_SECONDS,
            },
        ).node.add_dependency(*before)

    def _release_on_deletion(
        self, configuration: Configuration, functions: Functions, service: ServiceResources
    ) -> None:
        """Create the resource whose deletion releases every vote lock.

        The roles of all other functions depend on it. So CloudFormation first deletes those, with
        the functions, state machines, rules and schedules, and nothing can lock a task again.
        For the same reason it can fail a change to observing while they still have their rights.
        """
        function = functions.by_name[RELEASE_LOCKS]
        locks = CfnResource(
            self,
            "VoteLocks",
            type="AWS::CloudFormation::CustomResource",
            properties={
                "ServiceToken": function.function_arn,
                "ServiceTimeout": _RELEASE_SECONDS,
                # Of a service that the stacks create this is an import, which keeps the service.
                "Service": service.name,
                **({"Observes": "true"} if configuration.deployment.observe_only else {}),
            },
        )
        for role in functions.node.children:
            if isinstance(role, iam.Role) and role.node.id != f"{RELEASE_LOCKS}Role":
                role.node.add_dependency(locks)
