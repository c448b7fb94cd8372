"""The load balancer, its listeners and its two target groups, each of them created or adopted.

The template only says where listeners forward to when the stack is created. After that CodeDeploy
changes the weights, and the two groups swap roles with every deployment. CloudFormation does not
touch the listeners as long as their part of the template stays the same, so nothing variable may
get into it. If it does change while green serves, ``ListenerGuard`` fails the update. If ECS itself
deploys the service, it changes a rule of each listener instead, and all this holds for the rules.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping
from typing import cast

from aws_cdk import (
    Annotations,
    Aws,
    CfnOutput,
    CfnResource,
    Duration,
    RemovalPolicy,
    Stack,
    TagManager,
)
from aws_cdk import aws_ec2 as ec2
from aws_cdk import aws_elasticloadbalancingv2 as elb
from aws_cdk import aws_iam as iam
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_s3 as s3
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.config.load_balancer import GRPC_HEALTH_METHOD, IDLE_TIMEOUT_SECONDS
from quorumshift.names import Names

from .. import resources as imported_resources
from ..custom_resource_function import RESPONSE_TIMEOUT_SECONDS, create_inline_function
from ..permissions.grants import allow
from ..permissions.roles import accept
from ..resources import (
    NetworkResources,
    TargetGroupNames,
    TrafficResources,
    parse_balancer_name,
)
from .hostname import create_hostname

TLS_POLICY = elb.SslPolicy.TLS13_12_RES_PQ
"""TLS 1.3 and 1.2, with post-quantum key exchange if the client supports it. AWS recommends this
policy, and its console selects it (Elastic Load Balancing User Guide, "Security policies").
CloudFormation's default still allows TLS 1.0."""

STICKY_SECONDS = 1
"""How long a forward action keeps a client with one colour. If target groups are sticky, AWS
refuses an action that is not ("You must enable group stickiness on a rule …"). More than a moment
would keep clients on blue after the traffic has moved. This does not depend on the configuration,
because a listener that changes gets its first weights again."""
KEPT_DAYS = 90
Route = elb.CfnListener | elb.CfnListenerRule
_READS = ("DescribeListeners", "DescribeRules", "DescribeTargetGroups")


class LoadBalancing(Construct):
    """Creates the load balancing. ``blue``: the target group that serves first. ``listeners``: the
    created ones that forward to it. ``resources``: what the deployment stack uses."""

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        network: NetworkResources,
        vpc: ec2.IVpc,
    ) -> None:
        super().__init__(scope, "LoadBalancing")
        self._configuration = configuration
        self.listeners: list[elb.ApplicationListener] = []
        self._weighted: dict[Route, str] = {}
        names, adopt = configuration.names, configuration.adopt
        ports = configuration.load_balancer
        self._balancer, full_name = (
            self._adopted(vpc) if adopt.load_balancer else self._made(network, vpc)
        )
        self._certificate = ports.certificate
        if configuration.creates_certificate:
            self._certificate = create_hostname(self, ports.host, self._balancer)
        self.blue, blue = self._group("Blue", names.blue, adopt.blue_target_group, vpc)
        self._green, green = self._group("Green", names.green, adopt.green_target_group, vpc)
        production = adopt.production_listener or self._listener("Production", ports.listener_port)
        test = adopt.test_listener or self._listener("Test", ports.test_listener_port)
        self.resources = TrafficResources(
            balancer=full_name,
            dns_name=adopt.load_balancer_dns_name or self._balancer.load_balancer_dns_name,
            blue=blue,
            green=green,
            production_listener=production,
            test_listener=test,
            production_rule=self._rule("Production", production, adopt.production_listener),
            test_rule=self._rule("Test", test, adopt.test_listener),
        )
        if self._weighted:
            ListenerGuard(self, names, self._weighted, self._green.target_group_arn)
        if configuration.redirecting_port:
            self._redirect(configuration.redirecting_port, ports.listener_port)

    def output(self) -> None:
        """Output the URLs, and the values that another service needs to adopt the load balancer."""
        configuration, resources = self._configuration, self.resources
        values = {
            "LoadBalancer": self._balancer.load_balancer_arn,
            "LoadBalancerDnsName": resources.dns_name,
            "BlueTargetGroup": self.blue.target_group_arn,
            "GreenTargetGroup": self._green.target_group_arn,
            "ProductionListener": resources.production_listener,
            "TestListener": resources.test_listener,
            "TestUrl": resources.test_url(configuration),
        }
        if (
            not configuration.adopt.production_listener
        ):  # the protocol of an adopted one is not known
            balancer = configuration.load_balancer
            host = balancer.host or resources.dns_name
            values["ProductionUrl"] = f"{balancer.scheme}://{host}:{balancer.listener_port}"
        for name, value in values.items():
            CfnOutput(self, name, value=value).override_logical_id(name)

    def _made(
        self, network: NetworkResources, vpc: ec2.IVpc
    ) -> tuple[elb.IApplicationLoadBalancer, str]:
        internal = self._configuration.load_balancer.internal
        idle = self._configuration.load_balancer.idle_timeout_seconds
        subnets = network.private_subnets if internal else network.public_subnets
        balancer = elb.ApplicationLoadBalancer(
            self,
            "Balancer",
            load_balancer_name=self._configuration.names.balancer,
            vpc=vpc,
            vpc_subnets=imported_resources.import_subnets(self, "Subnet", subnets),
            internet_facing=not internal,
            security_group=imported_resources.import_security_group(
                self, "BalancerGroup", network.balancer
            ),
            drop_invalid_header_fields=True,
            idle_timeout=None if idle == IDLE_TIMEOUT_SECONDS else Duration.seconds(idle),
            deletion_protection=self._configuration.environment.is_kept,
        )
        AccessLogs(self).of(balancer)
        return balancer, balancer.load_balancer_full_name

    def _adopted(self, vpc: ec2.IVpc) -> tuple[elb.IApplicationLoadBalancer, str]:
        adopt = self._configuration.adopt
        balancer = elb.ApplicationLoadBalancer.from_application_load_balancer_attributes(
            self,
            "Balancer",
            load_balancer_arn=adopt.load_balancer,
            load_balancer_dns_name=adopt.load_balancer_dns_name,
            security_group_id=adopt.load_balancer_security_group,
            vpc=vpc,
        )
        return balancer, parse_balancer_name(adopt.load_balancer)

    def _group(
        self, colour: str, name: str, adopted: str, vpc: ec2.IVpc
    ) -> tuple[elb.IApplicationTargetGroup, TargetGroupNames]:
        if adopted:
            group = elb.ApplicationTargetGroup.from_target_group_attributes(
                self, colour, target_group_arn=adopted
            )
            for warning in ("CannotRegisterListener", "CannotRegisterConnectable"):
                Annotations.of(group).acknowledge_warning(
                    f"@aws-cdk/aws-elbv2:albTargetGroup{warning}",
                    "the network stack or the groups' owner adds the security group rules",
                )
            return group, TargetGroupNames.from_arn(adopted)
        made = self._made_group(colour, name, vpc)
        return made, TargetGroupNames(name, made.target_group_full_name)

    def _made_group(self, colour: str, name: str, vpc: ec2.IVpc) -> elb.ApplicationTargetGroup:
        configuration = self._configuration
        settings = configuration.load_balancer
        service, grpc = configuration.service, settings.grpc
        port, path = (service.port, GRPC_HEALTH_METHOD) if grpc else service.health
        group = elb.ApplicationTargetGroup(
            self,
            colour,
            target_group_name=name,
            vpc=vpc,
            target_type=elb.TargetType.IP,
            port=service.port,
            protocol=elb.ApplicationProtocol.HTTP,
            protocol_version=elb.ApplicationProtocolVersion.GRPC if grpc else None,
            deregistration_delay=Duration.seconds(settings.deregistration_delay_seconds),
            health_check=elb.HealthCheck(
                path=path,
                port=str(port),
                interval=Duration.seconds(settings.health_interval_seconds),
                timeout=Duration.seconds(settings.health_timeout_seconds),
                healthy_threshold_count=settings.healthy_threshold,
                unhealthy_threshold_count=settings.unhealthy_threshold,
                healthy_http_codes=None if grpc else "200-299",
                # Any status passes: ECS stops unhealthy targets, and one without a quorum has data.
                healthy_grpc_codes="0-99" if grpc else None,
            ),
        )
        if settings.stickiness_seconds:
            # This cookie names a target, not a colour.
            group.enable_cookie_stickiness(Duration.seconds(settings.stickiness_seconds))
        return group

    def _listener(self, name: str, port: int) -> str:
        certificate = self._certificate
        secured = elb.ApplicationProtocol.HTTPS if certificate else elb.ApplicationProtocol.HTTP
        listener = elb.ApplicationListener(
            self,
            name,
            load_balancer=self._balancer,
            port=port,
            protocol=secured,
            certificates=[elb.ListenerCertificate.from_arn(certificate)] if certificate else None,
            ssl_policy=TLS_POLICY if certificate else None,
            open=False,
            default_action=elb.ListenerAction.weighted_forward(
                [
                    elb.WeightedTargetGroup(target_group=self.blue, weight=100),
                    elb.WeightedTargetGroup(target_group=self._green, weight=0),
                ],
                stickiness_duration=Duration.seconds(STICKY_SECONDS),
            ),
        )
        self.listeners.append(listener)
        if not self._configuration.created_for_ecs:
            made = cast(elb.CfnListener, listener.node.default_child)
            secure = f" {certificate} {made.ssl_policy}" if certificate else ""
            self._weighted[made] = f"{port}{secure}"
        return listener.listener_arn

    def _rule(self, name: str, listener: str, adopted: str) -> str:
        """Create a rule for all requests, or only for our host on an adopted listener, which may be
        shared. Returns its ARN, or empty for a service that was created for CodeDeploy: there the
        listener's default action moves the traffic, even if ECS deploys it now."""
        if not self._configuration.created_for_ecs:
            return ""
        rule, balancer = elb.CfnListenerRule, self._configuration.load_balancer
        weights = ((self.blue, 100), (self._green, 0))
        shared = adopted and not balancer.plain_http
        field, value = ("host-header", balancer.host) if shared else ("path-pattern", "/*")
        made = rule(
            self,
            f"{name}Rule",
            listener_arn=listener,
            priority=balancer.rule_priority,
            conditions=[rule.RuleConditionProperty(field=field, values=[value])],
            actions=[
                rule.ActionProperty(
                    type="forward",
                    forward_config=rule.ForwardConfigProperty(
                        target_groups=[
                            rule.TargetGroupTupleProperty(
                                target_group_arn=group.target_group_arn, weight=weight
                            )
                            for group, weight in weights
                        ],
                        target_group_stickiness_config=rule.TargetGroupStickinessConfigProperty(
                            enabled=True, duration_seconds=STICKY_SECONDS
                        ),
                    ),
                )
            ],
        )
        self._weighted[made] = f"rule {balancer.rule_priority} {value}"
        return made.ref

    def _redirect(self, port: int, target: int) -> None:
        """Redirect HTTP to the production listener, permanently."""
        elb.ApplicationListener(
            self,
            "Redirect",
            load_balancer=self._balancer,
            port=port,
            protocol=elb.ApplicationProtocol.HTTP,
            open=False,
            default_action=elb.ListenerAction.redirect(
                protocol="HTTPS", port=str(target), permanent=True
            ),
        )


class AccessLogs(Construct):
    """The load balancer's access logs, kept for ``KEPT_DAYS`` in a bucket that outlives its
    stack."""

    def __init__(self, scope: Construct) -> None:
        super().__init__(scope, "AccessLogs")
        self._bucket = s3.Bucket(
            self,
            "Bucket",
            # Access logs support no other encryption (Elastic Load Balancing, "Access logs
            # for your Application Load Balancer").
            encryption=s3.BucketEncryption.S3_MANAGED,
            block_public_access=s3.BlockPublicAccess.BLOCK_ALL,
            enforce_ssl=True,
            lifecycle_rules=[s3.LifecycleRule(expiration=Duration.days(KEPT_DAYS))],
            # Also if the stack's creation fails: with the load balancer's test file in it, the
            # bucket cannot be deleted, and the rollback would fail.
            removal_policy=RemovalPolicy.RETAIN,
        )
        accept(
            self._bucket, "S1", "this is the bucket for access logs; CloudTrail logs who reads them"
        )
        self._bucket.add_to_resource_policy(
            iam.PolicyStatement(
                principals=[iam.ServicePrincipal("logdelivery.elasticloadbalancing.amazonaws.com")],
                actions=["s3:PutObject"],
                resources=[self._bucket.arn_for_objects(f"AWSLogs/{Aws.ACCOUNT_ID}/*")],
                conditions={"ArnLike": {"aws:SourceArn": self._balancers()}},
            )
        )

    def of(self, balancer: elb.ApplicationLoadBalancer) -> None:
        """Log the requests to ``balancer``. The method of the CDK would need to know the region."""
        balancer.set_attribute("access_logs.s3.enabled", "true")
        balancer.set_attribute("access_logs.s3.bucket", self._bucket.bucket_name)
        # Elastic Load Balancing writes a test file as soon as it gets the bucket.
        assert self._bucket.policy is not None
        balancer.node.add_dependency(self._bucket.policy)

    def _balancers(self) -> str:
        return Stack.of(self).format_arn(
            service="elasticloadbalancing", resource="loadbalancer", resource_name="*"
        )


class ListenerGuard(Construct):
    """Keeps a stack update from resetting the listeners' weights; the function's code says how.

    ``routes``: the listeners or rules whose weights deployments change → their names, as the
    function's ``route_name`` makes them. ``green``: the ARN of the group that the template gives
    no weight.
    """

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
                "ServiceTimeout": RESPONSE_TIMEOUT_SECONDS,
                "Green": green,
                "Routes": list(routes.values()),
                "Properties": digest,
                # CloudFormation updates each listener and rule to give it a stack's new tags.
                "StackTags": stack.tags.rendered_tags,
                **_render_tags(routes),
            },
        )
        for route in routes:
            route.add_resource_dependency(guard)

    def _function(self, names: Names, digest: str) -> lambda_.Function:
        return create_inline_function(
            self,
            names,
            "listener_guard",
            # The function is idle for months. The digest forces an update, which reactivates it.
            description=f"Blocks stack updates that would reset the listener weights ({digest})",
            role_description="reads the listeners' weights",
            statements=[allow(f"elasticloadbalancing:{verb}", "*") for verb in _READS],
        )


def _render_tags(routes: Iterable[Route]) -> dict[str, object]:
    """Return a property for each route's own tags, which the template omits if there are none.

    A team's app adds these tags during synthesis, after the digest was computed. With the feature
    flag ``explicitStackTags``, which ``cdk init`` sets, they don't appear in the stack's tags.
    """
    return {
        f"Route{number}Tags": tags.rendered_tags
        for number, route in enumerate(routes, 1)
        if (tags := TagManager.of(route))  # the CDK can't tag every resource type
    }


def _properties(route: Route) -> list[object]:
    if isinstance(route, elb.CfnListener):
        return [
            *(route.load_balancer_arn, route.port, route.protocol),
            *(route.certificates, route.ssl_policy, route.default_actions),
        ]
    return [route.listener_arn, route.priority, route.conditions, route.actions]
