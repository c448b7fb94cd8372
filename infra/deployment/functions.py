"""Creates the Lambda functions, and their roles."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from aws_cdk import Duration, RemovalPolicy
from aws_cdk import aws_iam as iam
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_lambda_destinations as destinations
from aws_cdk import aws_logs as logs
from aws_cdk import aws_sqs as sqs
from constructs import Construct

from quorumshift import bundle, registry
from quorumshift.config import Configuration
from quorumshift.config.keys import TRANSFER
from quorumshift.config.settings import Settings
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.function_specs import (
    BOOTSTRAP,
    COMMAND_STEPS,
    COMPARE_METRICS,
    DAILY_SNAPSHOTS,
    MAX_LAMBDA_TIMEOUT_SECONDS,
    OVERWRITE,
    READ_SECRET,
    STOP_LEADER,
    WRITE_EVIDENCE,
    EngineFunctions,
    FunctionSpec,
    build_configured_specs,
    filter_permitted_actions,
)
from quorumshift.names import (
    EVENT_HANDLERS,
    KEEP,
    SLACK,
    WAKE,
    WATCHDOG,
    Names,
)
from quorumshift.states import RUN_COMMAND_STEP, RUN_PRE_DEPLOY

from .. import resources as imported_resources
from ..function_code import create_code
from ..packaging.packages import DATABASE_CA, Artifacts
from ..permissions.actions import NETWORK_INTERFACES, TRACING
from ..permissions.command_steps import allow_step_tasks
from ..permissions.grants import (
    Arns,
    Grants,
    allow,
    joined,
    not_by_its_code,
    to_decrypt,
    to_encrypt_for,
)
from ..permissions.roles import accept, exact_role
from ..permissions.snapshots import allow_snapshots
from ..resources import NetworkResources, TrafficResources
from .engine import EngineResources
from .image_build import format_registry_host as image_registry

_RUNTIME = lambda_.Runtime.PYTHON_3_14
_ARCHITECTURES = {"arm64": lambda_.Architecture.ARM_64, "x86_64": lambda_.Architecture.X86_64}
"""The supported processors. The layer (``infra/packaging/libraries.py``) is built for the same."""
_KEEPS_FAILED_EVENTS = frozenset({*EVENT_HANDLERS, SLACK})
"""Functions whose events go to the queue of undelivered events if they fail."""
_UNTIL_NEXT_CALL: Mapping[str, Any] = {
    "retry_attempts": 0,
    "max_event_age": Duration.seconds(RECONCILER_INTERVAL_SECONDS),
}
"""The schedule invokes the periodic reconciler again anyway."""
_WRITE_LOGS = ("CreateLogStream", "PutLogEvents")


class Functions(Construct):
    """All functions of a service. ``by_name``: the name of the state, hook or function → function.

    ``settings``: their environment. ``own``: function → its settings, where they differ.
    """

    def __init__(
        self,
        resources: EngineResources,
        artifacts: Artifacts,
        settings: Settings,
        own: Mapping[str, Settings],
        undelivered: sqs.IQueue,
    ) -> None:
        super().__init__(resources.stack, "Functions")
        configuration, network = resources.configuration, resources.network
        self._configuration, self._arns, self._names = (
            configuration,
            resources.arns,
            configuration.names,
        )
        self._artifacts, self._snapshots = artifacts, settings.snapshots
        self._own_routes = own[KEEP].own_routes if KEEP in own else ()
        self._engine = registry.engine(configuration.deployment.engine).functions
        self._extra = _extra_actions(configuration, self._engine, resources.extra_actions())
        self._grants = Grants(
            resources.arns,
            resources.service.task_roles,
            configuration.secrets_of_functions,
            resources.statements(),
            alarms_via_service=configuration.scaling.alarms_via_service,
        )
        self._in_vpc = self._placement(network) if configuration.reaches_nodes else {}
        libraries = artifacts.libraries
        self._layers = [self._layer(self._names, libraries, configuration)] if libraries else []
        self._specs = specs = build_configured_specs(configuration)
        self._log_groups: dict[str, logs.ILogGroup] = {}
        self._roles: dict[str, iam.IRole] = {}
        self.by_name = {
            name: self._function(spec, own.get(name, settings)) for name, spec in specs.items()
        }
        self._watch_hooks()
        # If these fail three times, their events are kept for the operator.
        for state in sorted(self.by_name.keys() & _KEEPS_FAILED_EVENTS):
            again = _UNTIL_NEXT_CALL if state == KEEP else {}
            self.by_name[state].configure_async_invoke(
                on_failure=destinations.SqsDestination(undelivered), **again
            )

    def _placement(self, network: NetworkResources) -> dict[str, Any]:
        group = imported_resources.import_security_group(self, "Group", network.functions)
        return {
            "vpc": imported_resources.import_vpc(self, network.vpc),
            "vpc_subnets": imported_resources.import_subnets(
                self, "Private", network.private_subnets
            ),
            "security_groups": [group],
        }

    def _layer(
        self, names: Names, libraries: Path, configuration: Configuration
    ) -> lambda_.ILayerVersion:
        """Create the layer. All functions get it, as any of them may build a node's client."""
        return lambda_.LayerVersion(
            self,
            "Libraries",
            layer_version_name=f"{names.root}-libraries",
            description=f"Libraries for the functions of {names.root}",
            code=lambda_.Code.from_asset(str(libraries)),
            compatible_architectures=[_ARCHITECTURES[configuration.functions.architecture]],
        )

    def _function(self, spec: FunctionSpec, settings: Settings) -> lambda_.Function:
        options = self._configuration.functions
        log_group = self._log_group(spec)
        function = lambda_.Function(
            self,
            spec.name,
            function_name=self._names.function(spec.name),
            description=spec.description,
            runtime=_RUNTIME,
            architecture=_ARCHITECTURES[options.architecture],
            code=create_code(self._artifacts.code),
            layers=self._layers,
            handler=bundle.name_handler(spec.module),
            memory_size=spec.memory,
            timeout=Duration.seconds(self._timeout(spec)),
            reserved_concurrent_executions=(spec.reserved if options.reserve else 0) or None,
            environment=settings.environment(),
            role=self._role(spec),
            log_group=log_group,
            tracing=lambda_.Tracing.ACTIVE,
            **(self._in_vpc if spec.reaches_nodes else {}),
        )
        accept(
            function,
            "L1",
            "Lambda supports Python 3.14 until June 2029; the layer is built for the same version",
        )
        return function

    def _timeout(self, spec: FunctionSpec) -> int:
        """Return the timeout, plus the policy's times if the function waits for the cluster: its
        last observation may begin at the deadline and still take the stabilisation time."""
        raft = self._configuration.raft
        waits = raft.settle_deadline_seconds + 2 * raft.stabilisation_seconds if spec.settles else 0
        return min(MAX_LAMBDA_TIMEOUT_SECONDS, round(spec.timeout_seconds + waits))

    def _log_group(self, spec: FunctionSpec) -> logs.ILogGroup:
        name = spec.log_group(self._names)
        if name not in self._log_groups:
            self._log_groups[name] = logs.LogGroup(
                self,
                "SharedLogs" if name == self._names.shared_logs else f"{spec.name}Logs",
                log_group_name=name,
                retention=logs.RetentionDays.ONE_MONTH,
                removal_policy=RemovalPolicy.DESTROY,
            )
        return self._log_groups[name]

    def _role(self, spec: FunctionSpec) -> iam.IRole:
        name = spec.role or spec.name
        if name not in self._roles:
            users = [one for one in self._specs.values() if (one.role or one.name) == name]
            functions = ", ".join(self._names.function(one.name) for one in users)
            self._roles[name] = exact_role(
                self,
                f"{name}Role",
                service="lambda",
                # A source condition has made the first function of a VPC fail
                # (aws/aws-parallelcluster, pull 6926). Only this account can pass the role to a
                # function anyway.
                says_for_whom=False,
                description=functions if spec.role else f"{functions}: {spec.description}",
                statements=self._statements(users),
            )
        return self._roles[name]

    def _statements(self, users: Sequence[FunctionSpec]) -> list[dict[str, Any]]:
        """What the functions of one role need."""
        arns = self._arns
        actions = [one for spec in users for one in (*spec.actions, *self._extra[spec.name])]
        if in_vpc := any(spec.reaches_nodes for spec in users):
            actions += NETWORK_INTERFACES
            actions += READ_SECRET if self._configuration.secrets_of_functions else ()
        statements = self._grants.statements(
            [*filter_permitted_actions(self._configuration, actions), *TRACING]
        )
        groups = {user.log_group(self._names) for user in users}
        streams = [arns.log_streams(group) for group in sorted(groups)]
        statements += [allow(f"logs:{verb}", *streams) for verb in _WRITE_LOGS]
        if in_vpc:
            functions = [arns.function(spec.name) for spec in users]
            statements.append(not_by_its_code(NETWORK_INTERFACES, *functions))
            if secrets := self._configuration.secrets_of_functions:
                statements.append(to_decrypt(*map(arns.secret, secrets)))
        if self._configuration.notifications.topic and "sns:Publish" in actions:
            statements.append(to_encrypt_for(arns.topic()))
        statements += [one for spec in users for one in self._own_statements(spec)]
        return joined(statements) if users[0].role else statements

    def _own_statements(self, spec: FunctionSpec) -> list[dict[str, Any]]:
        """The statements that no list of actions can express."""
        arns, configuration, statements = self._arns, self._configuration, []
        if spec.name == SLACK:
            webhook = arns.secret(configuration.notifications.slack_secret)
            statements += [*(allow(action, webhook) for action in READ_SECRET), to_decrypt(webhook)]
        if spec.name in _KEEPS_FAILED_EVENTS:
            statements.append(allow("sqs:SendMessage", arns.undelivered()))
        if spec.name == KEEP:  # it also reads the executions that follow deployments
            deploy = self._names.deploy
            statements.append(allow("states:ListExecutions", arns.state_machine(deploy)))
            statements.append(allow("states:DescribeExecution", arns.executions(deploy)))
            statements.append(allow("states:StartExecution", arns.state_machine(deploy)))
        if spec.name == KEEP and self._own_routes:
            verb = "ModifyRule" if configuration.created_for_ecs else "ModifyListener"
            statements.append(allow(f"elasticloadbalancing:{verb}", *self._own_routes))
        if bucket := self._snapshots:
            statements += allow_snapshots(
                arns,
                bucket,
                spec.name,
                has_schedule=bool(configuration.raft.daily_snapshot_days),
                tests_restores=configuration.tests_restores,
                records_cut_offs=configuration.raft.secure
                and registry.server_kind(configuration.raft.dialect).has_cut_offs,
            )
        functions = configuration.check_functions(pre_deploy=spec.name == RUN_PRE_DEPLOY)
        if functions and spec.name in (*self._engine.run_checks, RUN_PRE_DEPLOY):
            asked = [arns.own_function(one) for one in functions]
            statements.append(allow("lambda:InvokeFunction", *asked))
        if spec.name == RUN_COMMAND_STEP and configuration.has_command_steps:
            statements += allow_step_tasks(arns)
        if spec.name in self._engine.async_hooks:
            statements.append(allow("lambda:InvokeFunction", *map(arns.function, (WAKE, WATCHDOG))))
        return statements

    def _watch_hooks(self) -> None:
        """Invoke the watchdog when a hook crashes; otherwise its deployment would wait for an hour.
        Lambda retries the hook twice, after one and two minutes. Three attempts of fifteen minutes
        still leave the watchdog time to respond. A hook that succeeds wakes the execution."""
        for hook in self._engine.async_hooks:
            self.by_name[hook].configure_async_invoke(
                on_success=destinations.LambdaDestination(self.by_name[WAKE]),
                on_failure=destinations.LambdaDestination(self.by_name[WATCHDOG]),
                retry_attempts=2,
                max_event_age=Duration.hours(1),
            )


def _extra_actions(
    configuration: Configuration, engine: EngineFunctions, of_engine: Mapping[str, tuple[str, ...]]
) -> Mapping[str, list[str]]:
    """Map each function to the IAM actions that only some configurations need."""
    extra = defaultdict(list)
    is_blue_green = configuration.is_blue_green
    for applies, table in (
        (True, of_engine),
        (configuration.checks, dict.fromkeys(engine.run_checks, WRITE_EVIDENCE)),
        (configuration.compares_metrics, COMPARE_METRICS),
        (configuration.has_command_steps, COMMAND_STEPS),
        (TRANSFER in configuration.raft.without, STOP_LEADER),
        (configuration.raft.bootstrap_port, BOOTSTRAP),
        (configuration.raft.snapshot_days and configuration.raft.recovery_port, OVERWRITE),
        (configuration.raft.daily_snapshot_days and is_blue_green, DAILY_SNAPSHOTS),
    ):
        for name, actions in table.items() if applies else ():
            extra[name] += engine.resolve(actions)
    return extra


def settings_of(
    configuration: Configuration, arns: Arns, traffic: TrafficResources, snapshots: str
) -> Settings:
    """Return what all functions are told. ``snapshots``: the bucket's name, or empty."""
    names, compares = configuration.names, configuration.compares_metrics
    return Settings.of(
        configuration,
        deploy=arns.state_machine(names.deploy),
        handover=arns.state_machine(names.handover),
        topic=arns.topic(),
        repository=f"{image_registry()}/{names.repository}",
        listener=traffic.production_listener,
        test_url=traffic.test_url(configuration) if traffic.dns_name else "",
        balancer=traffic.balancer if compares else "",
        target_groups=(traffic.blue.full_name, traffic.green.full_name) if compares else (),
        snapshots=snapshots,
        database_ca=DATABASE_CA if configuration.registry.certificates else "",
    )
