"""The Lambda functions, each with its own role."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from aws_cdk import Aws, Duration, RemovalPolicy
from aws_cdk import aws_ec2 as ec2
from aws_cdk import aws_iam as iam
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_lambda_destinations as destinations
from aws_cdk import aws_logs as logs
from aws_cdk import aws_sqs as sqs
from constructs import Construct

from infra import resources as imported_resources
from infra.permissions.grants import NETWORK_INTERFACES, TRACING, Grants, allow, not_by_its_code
from infra.permissions.roles import accept, exact_role
from infra.resources import NetworkResources
from quorumshift.config import Configuration
from quorumshift.config.keys import CODEDEPLOY, TRANSFER
from quorumshift.domain.recovery.periodic import EVERY_SECONDS
from quorumshift.function_specs import (
    ASK_OWN_CHECKS,
    ASK_OWN_CHECKS_BY_ECS,
    BOOTSTRAP,
    COMPARE_METRICS,
    COMPARE_METRICS_BY_ECS,
    END_THE_LEADER,
    FIND_RULES,
    READ_SECRET,
    READ_THE_GROUP,
    READ_THE_LISTENER,
    SLACK_SPEC,
    SPECS,
    SPECS_BY_ECS,
    WRITE_EVIDENCE,
    FunctionSpec,
)
from quorumshift.names import (
    EVENT_HANDLERS,
    HOOKS,
    KEEP,
    RECOVER,
    SLACK,
    WAKE,
    WATCHDOG,
    Names,
    module,
)
from quorumshift.states import CREATE_DEPLOYMENT, SAVE_SNAPSHOT

LONGEST_SECONDS = 900
_RUNTIME = lambda_.Runtime.PYTHON_3_12
_ARCHITECTURES = {"arm64": lambda_.Architecture.ARM_64, "x86_64": lambda_.Architecture.X86_64}
"""The layer (``infra/packaging/libraries.py``) is built for the same processors."""
_KEEPS_FAILED_EVENTS = frozenset({*EVENT_HANDLERS, SLACK})
"""Functions whose events go to the queue of undelivered events if they fail."""
_UNTIL_NEXT_CALL: Mapping[str, Any] = {
    "retry_attempts": 0,
    "max_event_age": Duration.seconds(EVERY_SECONDS),
}
"""The schedule calls the keeper again anyway."""
_WRITE_LOGS = ("CreateLogStream", "PutLogEvents")
_SNAPSHOTS = {
    SAVE_SNAPSHOT: ("AbortMultipartUpload", "PutObject"),
    RECOVER: ("GetObject", "ListBucket"),
}
"""Function → what it may do in the bucket for snapshots."""


@dataclass(frozen=True, slots=True)
class _Placement:
    """The network of a function. Without values, it runs outside the VPC.

    ``vpc``: the VPC.
    ``subnets``: its private subnets.
    ``groups``: the security groups.
    """

    vpc: ec2.IVpc | None = None
    subnets: ec2.SubnetSelection | None = None
    groups: Sequence[ec2.ISecurityGroup] | None = None


@dataclass(frozen=True, slots=True)
class _Shared:
    """What all functions have in common.

    ``names``: of the service's resources.
    ``grants``: makes the statements of roles.
    ``inside``: the network of functions that reach nodes.
    ``code``: the functions' zip.
    ``architecture``: the processor.
    ``environment``: the variables.
    ``own``: function → its variables, where they differ.
    ``brings_hooks``: whether each deployment gives the service our hooks and its rules.
    ``brings_alarms``: whether each deployment adds our alarms to those of an adopted group.
    ``settle_seconds``: how long a function may wait for the cluster.
    ``layers``: the layer of libraries, if the service needs one.
    ``of_nodes``: more actions for functions that reach nodes.
    ``webhook``: the secret with Slack's webhook, or empty.
    ``reserves``: whether functions get reserved concurrency.
    ``snapshots``: the bucket for snapshots, or empty.
    ``answered_later``: whether the hooks are answered by a call, and not by what they return.
    ``checking``: the functions that ask the team's own checks.
    ``checks``: the functions that those checks name.
    ``further``: function → more actions, which only some services need.
    """

    names: Names
    grants: Grants
    inside: _Placement
    code: Path
    architecture: lambda_.Architecture
    environment: Mapping[str, str]
    own: Mapping[str, Mapping[str, str]]
    brings_hooks: bool
    brings_alarms: bool
    settle_seconds: float
    layers: Sequence[lambda_.ILayerVersion]
    of_nodes: tuple[str, ...]
    webhook: str
    reserves: bool
    snapshots: str
    answered_later: bool
    checking: tuple[str, ...]
    checks: tuple[str, ...]
    further: Mapping[str, tuple[str, ...]]


class Functions(Construct):
    """``by_name``: name of the state or hook, or the function's own → function.

    ``code``: the functions' zip. ``snapshots``: the bucket for snapshots, or empty.
    ``libraries``: the zip of the layer. ``own``: function → its variables, where they are not
    ``environment``.
    """

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        names: Names,
        network: NetworkResources,
        grants: Grants,
        code: Path,
        environment: Mapping[str, str],
        snapshots: str = "",
        libraries: Path | None = None,
        *,
        undelivered: sqs.IQueue,
        own: Mapping[str, Mapping[str, str]],
    ) -> None:
        super().__init__(scope, "Functions")
        by_codedeploy = configuration.deployment.engine == CODEDEPLOY
        asking = ASK_OWN_CHECKS if by_codedeploy else ASK_OWN_CHECKS_BY_ECS
        comparing = COMPARE_METRICS if by_codedeploy else COMPARE_METRICS_BY_ECS
        ending = END_THE_LEADER if TRANSFER in configuration.raft.without else {}
        moving = READ_THE_LISTENER if configuration.deployment.moved_from_codedeploy else {}
        first = BOOTSTRAP if configuration.raft.bootstrap_port else {}
        common = _Shared(
            names,
            grants,
            self._inside(network),
            code,
            _ARCHITECTURES[configuration.functions.architecture],
            environment,
            own,
            configuration.brings_hooks,
            configuration.brought_alarms is not None,
            # The last look may begin just before the deadline and still take the stabilisation
            # time.
            configuration.raft.settle_deadline_seconds
            + 2 * configuration.raft.stabilisation_seconds,
            [] if libraries is None else [self._layer(names, libraries, configuration)],
            READ_SECRET if configuration.secrets_of_functions else (),
            configuration.notifications.slack_secret,
            configuration.functions.reserve,
            snapshots,
            by_codedeploy,
            asking if configuration.checks else (),
            configuration.functions_of_checks,
            {**(comparing if configuration.compares_metrics else {}), **ending, **moving, **first},
        )
        specs = SPECS if common.answered_later else SPECS_BY_ECS
        specs = (*specs, SLACK_SPEC) if common.webhook else specs
        self.by_name = {spec.name: self._function(spec, common) for spec in specs}
        if common.answered_later:
            self._watch_hooks()
        # If these fail three times, their events are kept for people to look at.
        for state in sorted(self.by_name.keys() & _KEEPS_FAILED_EVENTS):
            again = _UNTIL_NEXT_CALL if state == KEEP else {}
            self.by_name[state].configure_async_invoke(
                on_failure=destinations.SqsDestination(undelivered), **again
            )

    def _inside(self, network: NetworkResources) -> _Placement:
        return _Placement(
            imported_resources.vpc(self, network.vpc),
            imported_resources.subnets(self, "Private", network.private_subnets),
            [imported_resources.security_group(self, "Group", network.functions)],
        )

    def _layer(
        self, names: Names, libraries: Path, configuration: Configuration
    ) -> lambda_.ILayerVersion:
        """Every function gets it: one that talks to no node may still construct a node's client."""
        return lambda_.LayerVersion(
            self,
            "Libraries",
            layer_version_name=f"{names.root}-libraries",
            description=f"Libraries for the functions of {names.root}",
            code=lambda_.Code.from_asset(str(libraries)),
            compatible_architectures=[_ARCHITECTURES[configuration.functions.architecture]],
            compatible_runtimes=[_RUNTIME],
        )

    def _function(self, spec: FunctionSpec, common: _Shared) -> lambda_.Function:
        group = f"/aws/lambda/{common.names.function(spec.name)}"
        log_group = logs.LogGroup(
            self,
            f"{spec.name}Logs",
            log_group_name=group,
            retention=logs.RetentionDays.ONE_MONTH,
            removal_policy=RemovalPolicy.DESTROY,
        )
        inside = common.inside if spec.reaches_nodes else _Placement()
        function = lambda_.Function(
            self,
            spec.name,
            function_name=common.names.function(spec.name),
            description=spec.description,
            runtime=_RUNTIME,
            architecture=common.architecture,
            code=lambda_.Code.from_asset(str(common.code)),
            layers=common.layers,
            handler=f"{module(spec.name)}.handler",
            memory_size=spec.memory,
            timeout=Duration.seconds(self._timeout(spec, common.settle_seconds)),
            reserved_concurrent_executions=(spec.reserved if common.reserves else 0) or None,
            environment=dict(common.own.get(spec.name, common.environment)),
            role=self._role(spec, group, common),
            log_group=log_group,
            tracing=lambda_.Tracing.ACTIVE,
            vpc=inside.vpc,
            vpc_subnets=inside.subnets,
            security_groups=inside.groups,
        )
        accept(
            function,
            "L1",
            "Lambda supports Python 3.12 until October 2028; the layer is built for the same "
            "version",
        )
        return function

    @staticmethod
    def _timeout(spec: FunctionSpec, settle_seconds: float) -> int:
        """Functions that wait for the cluster get the times of the policy in addition."""
        waits = settle_seconds if spec.settles else 0
        return min(LONGEST_SECONDS, round(spec.timeout_seconds + waits))

    def _role(self, spec: FunctionSpec, group: str, common: _Shared) -> iam.IRole:
        arns = common.grants.arns
        actions = [*spec.actions, *TRACING, *common.further.get(spec.name, ())]
        if spec.reaches_nodes:
            actions += (*NETWORK_INTERFACES, *common.of_nodes)
        if spec.name in common.checking:
            actions += WRITE_EVIDENCE
        if spec.name == CREATE_DEPLOYMENT and common.brings_hooks:
            actions += FIND_RULES
        if spec.name == CREATE_DEPLOYMENT and common.brings_alarms:
            actions += READ_THE_GROUP
        statements = common.grants.statements(actions)
        streams = arns.log_streams(group)
        statements += [allow(f"logs:{verb}", streams) for verb in _WRITE_LOGS]
        if spec.reaches_nodes:
            statements.append(not_by_its_code(NETWORK_INTERFACES, arns.function(spec.name)))
        if spec.name == SLACK:
            statements += [allow(action, arns.secret(common.webhook)) for action in READ_SECRET]
        if spec.name in _KEEPS_FAILED_EVENTS:
            statements.append(allow("sqs:SendMessage", arns.undelivered()))
        if spec.name == KEEP:  # it also looks at the executions that follow deployments
            deploy = common.names.deploy
            statements.append(allow("states:ListExecutions", arns.state_machine(deploy)))
            statements.append(allow("states:DescribeExecution", arns.executions(deploy)))
        if bucket := common.snapshots:
            # If somebody deletes the bucket, another account could make one with the same name.
            ours = {"StringEquals": {"aws:ResourceAccount": Aws.ACCOUNT_ID}}
            for verb in _SNAPSHOTS.get(spec.name, ()):
                what = arns.bucket(bucket) if verb == "ListBucket" else arns.objects(bucket)
                statements.append(allow(f"s3:{verb}", what) | {"Condition": ours})
        if spec.name in common.checking and common.checks:
            asked = [arns.own_function(one) for one in common.checks]
            statements.append(allow("lambda:InvokeFunction", *asked))
        if spec.name in HOOKS and common.answered_later:
            statements.append(allow("lambda:InvokeFunction", *map(arns.function, (WAKE, WATCHDOG))))
        return exact_role(
            self,
            f"{spec.name}Role",
            service="lambda",
            # A source condition has made the first function of a VPC fail (aws/aws-parallelcluster,
            # pull 6926). Only this account can pass the role to a function anyway.
            says_for_whom=False,
            description=f"{common.names.function(spec.name)}: {spec.description}",
            statements=statements,
        )

    def _watch_hooks(self) -> None:
        """Call the watchdog for a hook that has died, because its deployment would wait for an
        hour. Lambda tries the hook twice more, a minute and two minutes later. After three times
        fifteen minutes there is still time for the watchdog to answer. A hook that ends well
        wakes the execution."""
        wake = destinations.LambdaDestination(self.by_name[WAKE])
        watchdog = destinations.LambdaDestination(self.by_name[WATCHDOG])
        for hook in HOOKS:
            self.by_name[hook].configure_async_invoke(
                on_success=wake,
                on_failure=watchdog,
                retry_attempts=2,
                max_event_age=Duration.hours(1),
            )
