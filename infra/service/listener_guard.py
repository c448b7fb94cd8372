"""Keeps a stack update from resetting the listeners' weights. The function's code says how."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping

from aws_cdk import CfnResource, Duration, RemovalPolicy, Stack
from aws_cdk import aws_elasticloadbalancingv2 as elb
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_logs as logs
from constructs import Construct

from infra.accepted_findings import accept
from infra.permissions.grants import Arns, allow
from infra.permissions.roles import exact_role
from quorumshift import bundle
from quorumshift.names import Names

Route = elb.CfnListener | elb.CfnListenerRule
_CODE = bundle.sources() / "quorumshift" / "adapters" / "aws" / "listener_guard.py"
_READS = ("DescribeListeners", "DescribeRules", "DescribeTargetGroups")
_SECONDS = 60


class ListenerGuard(Construct):
    """``routes``: the listeners or rules whose weights deployments change → their names, as the
    function's ``route_name`` makes them. ``green``: the ARN of the group that the template gives no
    weight."""

    def __init__(
        self, scope: Construct, names: Names, routes: Mapping[Route, str], green: str
    ) -> None:
        super().__init__(scope, "Guard")
        stack = Stack.of(self)
        described = json.dumps(stack.resolve([_properties(one) for one in routes]), sort_keys=True)
        digest = hashlib.sha256(described.encode()).hexdigest()[:16]
        guard = CfnResource(
            self,
            "Weights",
            type="AWS::CloudFormation::CustomResource",
            properties={
                "ServiceToken": self._function(names, digest).function_arn,
                "ServiceTimeout": 5 * _SECONDS,
                "Green": green,
                "Routes": list(routes.values()),
                "Properties": digest,
                # CloudFormation updates each listener and rule to give it a stack's new tags.
                "StackTags": stack.tags.rendered_tags,
            },
        )
        for route in routes:
            route.add_dependency(guard)

    def _function(self, names: Names, digest: str) -> lambda_.Function:
        name = f"{names.root}-listener-guard"
        group = f"/aws/lambda/{name}"
        streams = Arns(Stack.of(self), names).log_streams(group)
        function = lambda_.Function(
            self,
            "Function",
            function_name=name,
            # It is idle for months. With the digest it is updated first, which makes it active.
            description=f"Refuses a stack update that would reset the weights ({digest})",
            runtime=lambda_.Runtime.PYTHON_3_12,
            code=lambda_.Code.from_inline(_CODE.read_text(encoding="utf-8")),
            handler="index.handler",
            timeout=Duration.seconds(_SECONDS),
            memory_size=256,
            log_group=logs.LogGroup(
                self,
                "Logs",
                log_group_name=group,
                retention=logs.RetentionDays.ONE_MONTH,
                removal_policy=RemovalPolicy.DESTROY,
            ),
            role=exact_role(
                self,
                "Role",
                service="lambda",
                says_for_whom=False,
                description=f"{name}: reads the listeners' weights",
                statements=[
                    *(allow(f"elasticloadbalancing:{verb}", "*") for verb in _READS),
                    *(
                        allow(f"logs:{verb}", streams)
                        for verb in ("CreateLogStream", "PutLogEvents")
                    ),
                ],
            ),
        )
        accept(function, "L1", "the runtime of all other functions, supported until October 2028")
        return function


def _properties(route: Route) -> list[object]:
    if isinstance(route, elb.CfnListener):
        return [
            *(route.load_balancer_arn, route.port, route.protocol),
            *(route.certificates, route.ssl_policy, route.default_actions),
        ]
    return [route.listener_arn, route.priority, route.conditions, route.actions]
