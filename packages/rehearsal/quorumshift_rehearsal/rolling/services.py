"""Creates the ECS services that a team has before it adopts quorumshift: one for each node.

Each service runs one unmodified server, and stops its task before starting the next (0/100).
Members are listed by their Cloud Map names and keep their data on EFS, so a node rejoins with the
same ID.

A declared server can instead use a single service without a volume, which starts one extra task
before it stops an old one.
"""

import json
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from awsstage.core.world import REGION, World
from awsstage.ecs.engine import EcsEngine
from quorumshift_rehearsal.rolling.instances import add_instances, point_names_at_instances
from quorumshift_rehearsal.rolling.shapes import AWSVPC, Network
from quorumshift_rehearsal.service.node import CLIENT_PORT, PEER_PORT
from quorumshift_rehearsal.stock.base import StockServer

_MOUNT_PATH = "/srv"
_EXECUTION_ROLE_ACTIONS = (
    *("ecr:GetAuthorizationToken", "ecr:BatchCheckLayerAvailability", "ecr:BatchGetImage"),
    *("ecr:GetDownloadUrlForLayer", "logs:CreateLogStream", "logs:PutLogEvents"),
)
"""What AWS's managed policy for execution roles allows."""


def create_network(world: World) -> Network:
    """Create a VPC with three zones, a NAT gateway, a security group and an execution role."""
    from moto.moto_api._internal import mock_random

    ec2 = world.client("ec2")
    ec2.describe_vpcs()  # the first call creates the default VPC
    mock_random.seed(0)  # the same ids each time, so that the templates are synthesized once
    try:
        vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
        subnets = tuple(
            ec2.create_subnet(
                VpcId=vpc, CidrBlock=f"10.0.{n}.0/24", AvailabilityZone=REGION + zone
            )["Subnet"]["SubnetId"]
            for n, zone in enumerate("abc")
        )
        group = ec2.create_security_group(GroupName="nodes", Description="etcd", VpcId=vpc)
    finally:
        mock_random.seed()
    within_group = {"IpProtocol": "-1", "UserIdGroupPairs": [{"GroupId": group["GroupId"]}]}
    ec2.authorize_security_group_ingress(GroupId=group["GroupId"], IpPermissions=[within_group])
    _create_internet_route(ec2, vpc, subnets)
    principal = {"Service": "ecs-tasks.amazonaws.com"}
    trust = {"Statement": [{"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"}]}
    iam = world.client("iam")
    statement = {"Effect": "Allow", "Action": _EXECUTION_ROLE_ACTIONS, "Resource": "*"}
    role = iam.create_role(RoleName="execution", AssumeRolePolicyDocument=json.dumps(trust))
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    iam.put_role_policy(RoleName="execution", PolicyName="start", PolicyDocument=policy)
    return Network(vpc, subnets, group["GroupId"], role["Role"]["Arn"])


def _create_internet_route(ec2: Any, vpc: str, subnets: Sequence[str]) -> None:
    """Route the subnets' outbound traffic through a NAT gateway in a new public subnet."""
    public = ec2.create_subnet(VpcId=vpc, CidrBlock="10.0.255.0/24")["Subnet"]["SubnetId"]
    internet = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    ec2.attach_internet_gateway(InternetGatewayId=internet, VpcId=vpc)
    address = ec2.allocate_address(Domain="vpc")["AllocationId"]
    nat = ec2.create_nat_gateway(SubnetId=public, AllocationId=address)["NatGateway"]
    routes = (
        ((public,), {"GatewayId": internet}),
        (subnets, {"NatGatewayId": nat["NatGatewayId"]}),
    )
    for routed_subnets, target in routes:
        table = ec2.create_route_table(VpcId=vpc)["RouteTable"]["RouteTableId"]
        ec2.create_route(RouteTableId=table, DestinationCidrBlock="0.0.0.0/0", **target)
        for subnet in routed_subnets:
            ec2.associate_route_table(RouteTableId=table, SubnetId=subnet)


@dataclass(frozen=True, slots=True)
class NodeServices:
    """Creates an ECS service for each of ``names``, with the DNS name ``<name>.<namespace>``."""

    world: World
    network: Network
    cluster: str
    names: Sequence[str]
    namespace: str
    container: str = "app"
    server: StockServer | None = None
    """The server to run, or ``None`` for etcd."""
    ec2: str | None = None
    """The network mode on EC2 instances, or ``None`` for Fargate."""
    sidecar: str = ""
    """The name of an optional container whose health check is the server's ``ready_command``."""
    nodes_per_service: int = 1

    @property
    def hosts(self) -> list[str]:
        """The DNS name of each node."""
        return [f"{name.lower()}.{self.namespace}" for name in self.names]

    def create(self, image: str, engine: EcsEngine) -> None:
        """Create the cluster, volume, DNS names and services, without waiting for tasks to
        start."""
        ecs, network = self.world.client("ecs"), self.network
        ecs.create_cluster(clusterName=self.cluster)
        volume = self.create_volume()
        registries = self.create_registries()
        if self.ec2:
            count = len(self.names) * self.nodes_per_service
            if self.nodes_per_service > 1:
                count += 1  # for the extra task during a deployment
            add_instances(engine, self.cluster, network.subnets, network.security_group, count)
        if not self._uses_awsvpc:
            point_names_at_instances(self.world, engine, registries)
        for name in self.names:
            self.world.client("logs").create_log_group(logGroupName=self._log_group(name))
            revision = ecs.register_task_definition(**self.definition(name, image, volume))
            arn = revision["taskDefinition"]["taskDefinitionArn"]
            ecs.create_service(taskDefinition=arn, **self.service(name, registries[name]))

    def _log_group(self, name: str) -> str:
        return f"/ecs/{self.cluster}/{name}"

    def service(self, name: str, registry: str) -> dict[str, Any]:
        """Return a service's CreateService arguments, except for the task definition."""
        subnets = self.network.subnets
        if self.nodes_per_service > 1:  # allow one extra task during a deployment
            service_subnets = [*subnets]
            min_percent, max_percent = 100, math.ceil(100 + 100 / self.nodes_per_service)
        else:
            service_subnets = [subnets[self.names.index(name) % len(subnets)]]
            min_percent, max_percent = 0, 100
        vpc_configuration = {
            "subnets": service_subnets,
            "securityGroups": [self.network.security_group],
        }
        awsvpc = {
            "serviceRegistries": [{"registryArn": registry}],
            "networkConfiguration": {"awsvpcConfiguration": vpc_configuration},
        }
        return {
            "cluster": self.cluster,
            "serviceName": name,
            "desiredCount": self.nodes_per_service,
            "launchType": "EC2" if self.ec2 else "FARGATE",
            "deploymentConfiguration": {
                "minimumHealthyPercent": min_percent,
                "maximumPercent": max_percent,
            },
            **(awsvpc if self._uses_awsvpc else {}),
        }

    @property
    def _uses_awsvpc(self) -> bool:
        return self.ec2 in (None, AWSVPC)

    def create_volume(self) -> str:
        """Create the EFS file system that all nodes share, and return its ID."""
        response = self.world.client("efs").create_file_system(CreationToken=self.namespace)
        return str(response["FileSystemId"])

    def create_registries(self) -> dict[str, str]:
        """Create the Cloud Map namespace and services. Return their ARNs by ECS service name."""
        client = self.world.client("servicediscovery")
        response = client.create_private_dns_namespace(Name=self.namespace, Vpc=self.network.vpc)
        operation = client.get_operation(OperationId=response["OperationId"])["Operation"]
        return {
            name: client.create_service(
                Name=name,
                NamespaceId=operation["Targets"]["NAMESPACE"],
                DnsConfig={"DnsRecords": [{"Type": "A", "TTL": 10}]},
            )["Service"]["Arn"]
            for name in self.names
        }

    def definition(self, name: str, image: str, volume: str) -> dict[str, Any]:
        """Return a service's RegisterTaskDefinition arguments. ``volume`` is the EFS file system
        ID."""
        hosts = dict(zip(self.names, self.hosts, strict=True))
        volumes = [{"name": "data", "efsVolumeConfiguration": {"fileSystemId": volume}}]
        if self.server and self.nodes_per_service > 1:
            variables = self.server.pool(hosts[name], self.nodes_per_service)
            volumes = []
        else:
            variables = (self.server.node if self.server else _build_etcd_environment)(
                name, hosts, _MOUNT_PATH
            )
        ports = self.server.ports if self.server else (CLIENT_PORT, PEER_PORT)
        logs = {"group": self._log_group(name), "region": REGION, "stream-prefix": "ecs"}
        mount_point = {"sourceVolume": "data", "containerPath": _MOUNT_PATH}
        container = {
            "name": self.container,
            "image": image,
            "essential": True,
            "portMappings": [{"containerPort": port, "hostPort": port} for port in ports],
            "environment": [{"name": key, "value": value} for key, value in variables.items()],
            "mountPoints": [mount_point] if volumes else [],
            "logConfiguration": {
                "logDriver": "awslogs",
                "options": {f"awslogs-{key}": value for key, value in logs.items()},
            },
        }
        return {
            "family": name,
            "networkMode": self.ec2 or AWSVPC,
            "requiresCompatibilities": ["EC2" if self.ec2 else "FARGATE"],
            "cpu": "256",
            "memory": "512",
            "executionRoleArn": self.network.execution_role,
            "volumes": volumes,
            "containerDefinitions": [container, *self._sidecars(image)],
        }

    def _sidecars(self, image: str) -> Iterator[dict[str, Any]]:
        """Yield the definition of an idle container that runs the readiness check, if
        configured."""
        if self.sidecar and self.server:
            check = {"command": ["CMD", *self.server.ready_command], "interval": 5, "retries": 1}
            yield {
                "name": self.sidecar,
                "image": image,
                "essential": False,
                "entryPoint": ["/bin/sleep", "infinity"],
                "healthCheck": check,
            }


def _build_etcd_environment(name: str, hosts: Mapping[str, str], volume: str) -> dict[str, str]:
    peers = {member: f"http://{host}:{PEER_PORT}" for member, host in hosts.items()}
    return {
        "ETCD_NAME": name,
        "ETCD_DATA_DIR": f"{volume}/{name}",
        "ETCD_INITIAL_CLUSTER": ",".join(f"{member}={url}" for member, url in peers.items()),
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": peers[name],
        "ETCD_ADVERTISE_CLIENT_URLS": f"http://{hosts[name]}:{CLIENT_PORT}",
    }
