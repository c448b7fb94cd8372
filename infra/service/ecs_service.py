"""Creates the ECS service with its task definition, and its cluster unless that is adopted.

A service that is created for ECS's own deployments is in the deployment stack, together
with the hooks (``infra/engines/ecs.py``).

One without a load balancer is created for rolling deployments. Its template, too, names the task
definition by its family, and ``KeepRevision`` makes that mean the serving revision.

All others are created with the CODE_DEPLOY controller. After the first deployment CodeDeploy
manages the service's task definition, load balancers and network configuration, and ECS refuses to
change them through CloudFormation. So the template names the task definition by its family (a new
revision does not change the service), and nothing here depends on which colour serves. A deployment
may give the service to ECS, and the template stays as it is.
"""

from __future__ import annotations

from shlex import quote
from typing import cast

from aws_cdk import CfnDeletionPolicy, CfnOutput, Duration, Fn, RemovalPolicy, Stack
from aws_cdk import aws_ec2 as ec2
from aws_cdk import aws_ecr as ecr
from aws_cdk import aws_ecs as ecs
from aws_cdk import aws_iam as iam
from aws_cdk import aws_kms as kms
from aws_cdk import aws_logs as logs
from aws_cdk import aws_secretsmanager as secretsmanager
from aws_cdk import aws_servicediscovery as cloudmap
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.config.keys import ARM64
from quorumshift.config.service import INCLUDED_DISK_GIB
from quorumshift.config.task_policies import parse_statements
from quorumshift.domain.request.provenance import STACK_TAG
from quorumshift.names import Names
from quorumshift.registry import server_kind

from .. import resources as imported_resources
from ..deployment.engine import resources_of
from ..permissions.actions import PULL_IMAGES
from ..permissions.grants import Arns, Grants, allow
from ..permissions.roles import WITHOUT_RESOURCE_REASON, accept, accept_wildcards, narrow
from ..resources import NetworkResources, ServiceResources
from .cluster_secrets import ClusterSecrets
from .keep_revision import KeepRevision
from .load_balancing import LoadBalancing
from .stack_record import record_revision

_A_THIRD_MORE = 134
"""Where new tasks vote by themselves, the locked voters must stay a quorum beside them."""
_ON_ARM = ecs.RuntimePlatform(
    cpu_architecture=ecs.CpuArchitecture.ARM64,
    operating_system_family=ecs.OperatingSystemFamily.LINUX,
)


class EcsService(Construct):
    """Creates the ECS service. Its first revision runs the configured image tag; deployments
    register the later ones. ``resources``: what the deployment stack uses."""

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        names: Names,
        network: NetworkResources,
        vpc: ec2.IVpc,
        balancing: LoadBalancing | None,
        secrets: ClusterSecrets | None,
    ) -> None:
        super().__init__(scope, "Service")
        self._configuration = configuration
        self._names = names
        definition = self._task_definition(secrets.variables if secrets else {})
        if secrets:  # no task can start until the secrets have their values
            cast(ecs.CfnTaskDefinition, definition.node.default_child).node.add_dependency(secrets)
        self.task_role = definition.task_role
        record_revision(self, definition, configuration)
        cluster = self._cluster(vpc)
        registry = self._registry(vpc) if configuration.peers_name else None
        task_roles = (definition.task_role.role_arn, definition.obtain_execution_role().role_arn)
        name = ""
        if not configuration.created_for_ecs:
            service = self._service(cluster, definition, network)
            if balancing:
                service.attach_to_application_target_group(balancing.blue)
                # ECS accepts a target group only after a listener forwards to it. The CDK adds this
                # dependency by itself, except for adopted groups.
                service.node.add_dependency(*balancing.listeners)
            else:  # the CDK does this by itself for CodeDeploy only
                resource = cast(ecs.CfnService, service.node.default_child)
                resource.task_definition = names.family
                KeepRevision(self, names, resource, task_roles).node.add_dependency(definition)
                service.node.add_dependency(definition)
            if registry:
                service.associate_cloud_map_service(service=registry)
            # The CDK leaves this out, too. Then a stack cannot be deleted: its cluster would lose
            # the capacity providers that the service still uses.
            if not configuration.adopt.cluster:
                service.node.add_dependency(cluster)
            scale(service, configuration)
            name = self._exported_name()
        self.resources = ServiceResources(
            name=name,
            registry=registry.service_arn if registry else "",
            task_roles=task_roles,
        )

    def _exported_name(self) -> str:
        """Export the service's name for the deployment stack. CloudFormation cannot remove an
        export that is in use, so changing ``deployment.engine`` alone cannot delete the service and
        stop all voters at once."""
        output = resources_of(self._configuration).service_export
        name = f"{Stack.of(self).stack_name}:{output}"
        CfnOutput(self, "Name", value=self._names.service, export_name=name).override_logical_id(
            output
        )
        return Fn.import_value(name)

    def _registry(self, vpc: ec2.IVpc) -> cloudmap.Service:
        """Create the tasks' A records. With a custom health check, ECS reports each container's
        health to Cloud Map (ECS Developer Guide, "Service discovery considerations")."""
        configuration = self._configuration
        namespace = cloudmap.PrivateDnsNamespace(
            self, "Namespace", name=configuration.discovery.cloud_map, vpc=vpc
        )
        CfnOutput(self, "PeersName", value=configuration.peers_name).override_logical_id(
            "PeersName"
        )
        return namespace.create_service(
            "Peers",
            name=configuration.service.name,
            dns_record_type=cloudmap.DnsRecordType.A,
            dns_ttl=Duration.seconds(10),
            custom_health_check=cloudmap.HealthCheckCustomConfig(failure_threshold=1),
        )

    def _cluster(self, vpc: ec2.IVpc) -> ecs.ICluster:
        name = self._names.cluster
        if self._configuration.adopt.cluster:
            return ecs.Cluster.from_cluster_attributes(self, "Cluster", cluster_name=name, vpc=vpc)
        return ecs.Cluster(
            self,
            "Cluster",
            cluster_name=name,
            vpc=vpc,
            enable_fargate_capacity_providers=True,
            container_insights_v2=ecs.ContainerInsights.ENABLED,
        )

    def _task_definition(self, secrets: dict[str, ecs.Secret]) -> ecs.FargateTaskDefinition:
        service, raft = self._configuration.service, self._configuration.raft
        definition = ecs.FargateTaskDefinition(
            self,
            "TaskDefinition",
            family=self._names.family,
            cpu=service.cpu,
            memory_limit_mib=service.memory,
            # ECS accepts only sizes above the default.
            ephemeral_storage_gib=service.disk_gib
            if service.disk_gib > INCLUDED_DISK_GIB
            else None,
            runtime_platform=_ON_ARM if service.architecture == ARM64 else None,
        )
        # Otherwise an update would deregister the previous revision, which may still serve.
        definition.apply_removal_policy(RemovalPolicy.RETAIN)
        resource = cast(ecs.CfnTaskDefinition, definition.node.default_child)
        resource.tags.set_tag(STACK_TAG, service.image_tag)
        accept(
            definition,
            "ECS2",
            "the environment variables hold no secrets: quorumshift rejects any that look like "
            "one, and a deployment changes only the image",
        )
        ports = dict.fromkeys((service.port, service.health[0], raft.port, raft.peer_port))
        definition.add_container(
            "Container",  # not its name, which may be that of a sibling, such as TaskRole
            container_name=service.container,
            image=ecs.ContainerImage.from_ecr_repository(
                ecr.Repository.from_repository_name(self, "Images", self._names.repository),
                service.image_tag,
            ),
            essential=True,
            command=list(service.command) or None,
            environment={
                **service.environment,
                **self._configuration.provided_variables,
                **self._kms_key(definition.task_role),
            },
            secrets={**secrets, **self._generated(), **self._adopted(), **self._of_database()},
            port_mappings=[ecs.PortMapping(container_port=each) for each in ports],
            stop_timeout=Duration.seconds(service.stop_timeout_seconds),
            health_check=_build_health_check(self._configuration),
            logging=ecs.LogDrivers.aws_logs(
                stream_prefix="task",
                log_group=logs.LogGroup(
                    self,
                    "Logs",
                    log_group_name=f"/ecs/{service.name}",
                    retention=logs.RetentionDays.ONE_MONTH,
                    # If the first tasks do not start, the stack rolls back, and only this says why.
                    removal_policy=RemovalPolicy.RETAIN,
                ),
            ),
        )
        for role in (definition.task_role, definition.obtain_execution_role()):
            narrow(role, "ecs")
        accept(definition.obtain_execution_role(), "IAM5[Resource::*]", WITHOUT_RESOURCE_REASON)
        self._let_pull(definition.obtain_execution_role())
        self._grant_retired_secrets(definition.obtain_execution_role())
        if self._configuration.discovery.list_tasks:
            self._let_list_tasks(definition.task_role)
        self._attach_policies(definition.task_role)
        return definition

    def _attach_policies(self, role: iam.IRole) -> None:
        for number, policy in enumerate(self._configuration.service.policies):
            if policy.startswith("arn:"):
                managed = iam.ManagedPolicy.from_managed_policy_arn(self, f"Policy{number}", policy)
                role.add_managed_policy(managed)
            for statement in parse_statements(policy):
                role.add_to_principal_policy(iam.PolicyStatement.from_json(statement))

    def _kms_key(self, role: iam.IRole) -> dict[str, str]:
        """Create the tasks' key, if they want one. Returns the variable with its ARN."""
        if not (variable := self._configuration.service.kms_key_variable):
            return {}
        key = kms.Key(
            self,
            "Key",
            description=f"{variable[:1000]} of {self._names.service}",
            enable_key_rotation=True,
            # Snapshots outlive the stack, and are worthless without it.
            removal_policy=RemovalPolicy.RETAIN_ON_UPDATE_OR_DELETE,
        )
        key.grant(role, "kms:Decrypt", "kms:DescribeKey", "kms:Encrypt")
        return {variable: key.key_arn}

    def _let_list_tasks(self, role: iam.IRole) -> None:
        grants = Grants(Arns(Stack.of(self), self._names), task_roles=())
        statements = grants.statements(("ecs:DescribeTasks", "ecs:ListTasks"))
        for statement in statements:
            role.add_to_principal_policy(iam.PolicyStatement.from_json(statement))
        accept_wildcards(role, statements)

    def _let_pull(self, role: iam.IRole) -> None:
        """Let ECS pull from the ECR repositories in ``[images] allow``. The CDK grants only the
        repository of the first revision."""
        arns = Arns(Stack.of(self), self._names)
        for arn in arns.allowed_repositories(self._configuration.images.allow):
            role.add_to_principal_policy(
                iam.PolicyStatement(actions=[*PULL_IMAGES], resources=[arn])
            )
            accept_wildcards(role, [{"Resource": arn}])

    def _grant_retired_secrets(self, role: iam.IRole) -> None:
        """Keep the secrets of older revisions readable. All revisions share the execution role."""
        for variable, name in self._configuration.service.retired_secrets.items():
            self._generated_secret(variable, name).grant_read(role)
        arns = Arns(Stack.of(self), self._names)
        for secret in self._configuration.adopt.retired_secrets:
            statement = allow("secretsmanager:GetSecretValue", arns.secret(secret))
            role.add_to_principal_policy(iam.PolicyStatement.from_json(statement))

    def _generated(self) -> dict[str, ecs.Secret]:
        """Variables whose values Secrets Manager generates. This app never sees them."""
        return {
            variable: ecs.Secret.from_secrets_manager(self._generated_secret(variable, name))
            for variable, name in self._configuration.service.secrets.items()
        }

    def _generated_secret(self, variable: str, name: str) -> secretsmanager.Secret:
        secret = secretsmanager.Secret(
            self,
            f"Secret{variable}",
            secret_name=self._names.secret(name),
            description=f"{variable[:1000]} of {self._names.service}",  # AWS takes 2,048 characters
            generate_secret_string=secretsmanager.SecretStringGenerator(
                password_length=48, exclude_punctuation=True
            ),
            removal_policy=RemovalPolicy.RETAIN_ON_UPDATE_OR_DELETE
            if self._configuration.environment.is_kept
            else RemovalPolicy.DESTROY,
        )
        # A new name replaces the secret, while the serving revision still needs the old one.
        resource = cast(secretsmanager.CfnSecret, secret.node.default_child)
        resource.cfn_options.update_replace_policy = CfnDeletionPolicy.RETAIN
        accept(
            secret,
            "SMG4",
            "automatic rotation could break the service (a new token key signs out every user), "
            "so rotate the secret manually and then deploy",
        )
        return secret

    def _adopted(self) -> dict[str, ecs.Secret]:
        """Variables whose values are existing secrets, or one key of their JSON."""
        adopt, there = self._configuration.adopt, dict[str, secretsmanager.ISecret]()
        found = {}
        for variable in adopt.secrets:
            which, part = adopt.secret(variable)
            if which not in there:
                there[which] = self._secret(f"Adopted{variable}", which)
            found[variable] = ecs.Secret.from_secrets_manager(there[which], part or None)
        return found

    def _of_database(self) -> dict[str, ecs.Secret]:
        """Variables whose values are keys of the database's secret."""
        database = self._configuration.database
        if not database.environment:
            return {}
        secret = self._secret("Database", database.secret)
        return {
            variable: ecs.Secret.from_secrets_manager(secret, key)
            for variable, key in database.environment.items()
        }

    def _secret(self, construct: str, which: str) -> secretsmanager.ISecret:
        """A secret by its ARN or name. From a name, ECS gets the ARN without its last seven
        characters, which Secrets Manager accepts too (its User Guide, "Finding a secret from a
        partial ARN")."""
        if which.startswith("arn:"):
            return secretsmanager.Secret.from_secret_complete_arn(self, construct, which)
        return secretsmanager.Secret.from_secret_name_v2(self, construct, which)

    def _service(
        self,
        cluster: ecs.ICluster,
        definition: ecs.FargateTaskDefinition,
        network: NetworkResources,
    ) -> ecs.FargateService:
        service = self._configuration.service
        kind = server_kind(self._configuration.raft.dialect)
        return ecs.FargateService(
            self,
            "Service",
            service_name=self._names.service,
            cluster=cluster,
            task_definition=definition,
            desired_count=service.desired_count,
            min_healthy_percent=100,
            max_healthy_percent=_A_THIRD_MORE
            if kind.full_capabilities.automatic_promotion
            else 200,
            **resources_of(self._configuration).service_options,
            capacity_provider_strategies=[
                ecs.CapacityProviderStrategy(
                    capacity_provider=one.provider, weight=one.weight, base=one.base or None
                )
                for one in service.capacity
            ],
            availability_zone_rebalancing=rebalancing(self._configuration),
            security_groups=[
                imported_resources.import_security_group(self, "TasksGroup", network.tasks)
            ],
            vpc_subnets=imported_resources.import_subnets(self, "Private", network.private_subnets),
            health_check_grace_period=Duration.seconds(service.health_grace_seconds),
        )


def _build_health_check(configuration: Configuration) -> ecs.HealthCheck | None:
    """Return the container's health check, if it needs one. ECS also replaces a task that fails
    its target group's check, which needs no program in the image."""
    service = configuration.service
    if service.health_command:
        command = ["CMD", *service.health_command]
    elif configuration.balancer_checks_health_path:
        return None
    else:
        url = quote(f"http://localhost{service.health_url}")
        command = ["CMD-SHELL", f"curl -f {url} || exit 1"]
    return ecs.HealthCheck(
        command=command,
        interval=Duration.seconds(30),
        timeout=Duration.seconds(5),
        retries=3,
        start_period=Duration.seconds(60),
    )


def rebalancing(configuration: Configuration) -> ecs.AvailabilityZoneRebalancing:
    """Enable zone rebalancing if every vote is locked: ECS then moves only non-voting tasks."""
    if configuration.raft.reconcile:
        return ecs.AvailabilityZoneRebalancing.ENABLED
    return ecs.AvailabilityZoneRebalancing.DISABLED


def scale(service: ecs.FargateService, configuration: Configuration) -> None:
    """Let ``service`` scale if the configuration enables it. Each deployment suspends scaling."""
    settings = configuration.scaling
    if settings.enabled:
        count = service.auto_scale_task_count(
            min_capacity=settings.minimum, max_capacity=settings.maximum
        )
        track(count, configuration)


def track(count: ecs.ScalableTaskCount, configuration: Configuration) -> None:
    """Add target tracking on CPU and memory utilization."""
    settings = configuration.scaling
    out, back = Duration.seconds(settings.out_seconds), Duration.seconds(settings.in_seconds)
    count.scale_on_cpu_utilization(
        "Processor",
        target_utilization_percent=settings.cpu_percent,
        scale_out_cooldown=out,
        scale_in_cooldown=back,
    )
    count.scale_on_memory_utilization(
        "Memory",
        target_utilization_percent=settings.memory_percent,
        scale_out_cooldown=out,
        scale_in_cooldown=back,
    )
