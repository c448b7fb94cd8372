"""ECS's rolling deployments, whoever starts them. Vote locks make ECS wait for each node."""

from functools import cache, partial
from types import MappingProxyType
from typing import TYPE_CHECKING, cast

from quorumshift.config.keys import ConfigExtension
from quorumshift.domain.arns import arn_suffix
from quorumshift.engines.base import Context, Engine

if TYPE_CHECKING:
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
    from quorumshift.config.settings import Settings
    from quorumshift.function_specs import EngineFunctions
    from quorumshift.ports.deployments import AlarmReader
    from quorumshift.ports.raft import RaftControl
    from quorumshift.ports.tasks import TaskDiscovery
    from quorumshift.usecases.deployment.deployment_stopper import DeploymentStopper
    from quorumshift_guard.aws.fleet import Fleet
    from quorumshift_guard.aws.store import Store
    from quorumshift_guard.commands import FleetReader
    from quorumshift_guard.deployments import RollingDeployments
    from quorumshift_guard.executor import Executor
    from quorumshift_guard.views.messages import GuardMessages

_READ_TIMEOUT_SECONDS = 5
"""The timeout for DynamoDB, CloudWatch Logs and ECR. It's short so that a rollback has time to
continue without them."""


class Rolling(Engine):
    takes_any_tag = True  # a rollback must work for whatever the team's own pipeline deploys
    refusals = MappingProxyType(
        {
            "--now": (
                "a rolling deployment always replaces one node at a time and cannot be sped up"
            ),
            "--wait-until": "a rolling deployment has no blue/green stages to wait for",
        }
    )

    @property
    def own_keys(self) -> ConfigExtension:
        from quorumshift_guard.engine.config import KEYS

        return KEYS

    @property
    def functions(self) -> EngineFunctions:
        from quorumshift.function_specs import POLL, EngineFunctions
        from quorumshift_guard.engine.functions import (
            build_function_specs,
            find_unused_functions,
        )

        return EngineFunctions(
            run_checks=(POLL,), specs=build_function_specs, unused=find_unused_functions
        )

    def check_strategy(self, config: str) -> None:
        if config != "rolling":
            raise ValueError("must be omitted because rolling deployments don't shift traffic")

    def discovery(self, context: Context) -> Fleet:
        """Build the adapter that lists all services' tasks. Its calls are rate-limited, except in
        CLI commands, which are the only callers with ``context.executions``."""
        from quorumshift.adapters.aws.ecs.instances import EcsInstances
        from quorumshift.registry import server_kind
        from quorumshift_guard.aws.fleet import Fleet
        from quorumshift_guard.service_requirements import find_volumes

        settings, ecs = context.settings, context.client("ecs")
        instances = EcsInstances(ecs, context.client("ec2"), settings.cluster)
        needs_volumes = server_kind(settings.dialect).needs_volumes
        return Fleet(
            ecs,
            settings.cluster,
            settings.ecs_services,
            *(settings.container, *settings.other_containers),
            locate=lambda task: instances.address(task, settings.raft_port),
            pace=None if context.executions else context.clock,
            find_volumes=partial(find_volumes, settings) if needs_volumes else None,
        )

    def messages(self, settings: Settings) -> GuardMessages:
        from quorumshift_guard.views.messages import GuardMessages, build_sender

        return GuardMessages(build_sender(settings))

    def raft(self, context: Context, client: RaftControl) -> RaftControl:
        """Return the Raft client. With static membership, wrap it to match DNS names to tasks."""
        from quorumshift_guard.aws.fleet import NamedMembers

        return (
            client
            if context.settings.manages_members
            else cast("RaftControl", NamedMembers(client))
        )

    def deployments(self, context: Context, tasks: TaskDiscovery) -> RollingDeployments:
        """Build the adapter that reads and changes rolling deployments.

        Only CLI commands have ``context.executions``. They use it to recover the state from Step
        Functions if DynamoDB is unavailable.
        """
        from quorumshift_guard.aws.action_log import COMMAND_LOGGER, LAMBDA_LOGGER, ActionLog
        from quorumshift_guard.aws.images import Pinner
        from quorumshift_guard.deployments import RollingDeployments
        from quorumshift_guard.executor import Executor

        def definitions(revision: str) -> EcsTaskDefinitions:
            from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions

            family = arn_suffix(revision).rpartition(":")[0]
            return EcsTaskDefinitions(
                context.client("ecs"),
                family,
                settings.container,
                lambda: revision,  # the adapter treats this revision as the live one
                aliases=settings.other_containers,
            )

        read_fallback_state = None
        if executions := context.executions:
            from quorumshift_guard.commands import read_state_from_executions

            read_fallback_state = cache(lambda why: read_state_from_executions(executions(), why))
        settings = context.settings
        fleet = cast("Fleet", tasks)
        pinner = Pinner(context.client("ecr", _READ_TIMEOUT_SECONDS), definitions)
        store = self.storage(context)
        log = ActionLog(store, COMMAND_LOGGER if context.executions else LAMBDA_LOGGER)
        executor = Executor(settings, fleet, store, pinner, context.clock, context.ports, log)
        return RollingDeployments(
            settings, fleet, store, pinner, context.clock, executor, read_fallback_state
        )

    def notifier(self, context: Context) -> Executor:
        """Return the guard's executor, so that each notification is logged as an action."""
        return cast("RollingDeployments", context.ports.deployments).executor

    def storage(self, context: Context) -> Store:
        """Build the DynamoDB store."""
        from quorumshift.adapters.aws.table import DynamoTable
        from quorumshift.config.settings import guard_table
        from quorumshift_guard.aws.store import Store

        settings = context.settings
        return Store(
            DynamoTable(
                context.client("dynamodb", _READ_TIMEOUT_SECONDS), guard_table(settings.store)
            ),
            context.client("logs", _READ_TIMEOUT_SECONDS),
            settings.evidence_group,
            context.clock,
        )

    def alarms(self, context: Context) -> AlarmReader:
        from quorumshift_guard.aws.fleet import NamedAlarms

        return NamedAlarms(
            context.client("cloudwatch"), tuple(context.settings.watched_alarms or ())
        )

    def reader_class(self) -> type[FleetReader]:
        from quorumshift_guard.commands import FleetReader

        return FleetReader

    def stopper_class(self) -> type[DeploymentStopper]:
        from quorumshift_guard.commands import RollingStopper

        return RollingStopper


ENGINE = Rolling()
