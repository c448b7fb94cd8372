"""Provides a fake AWS account with rolling ECS services, for ``init`` and ``doctor``."""

import copy
import json
from datetime import UTC, datetime

from tests.adapters.aws.api import make_client_error
from tests.cli.accounts import ACCOUNT, ECS, REGION, Account
from tests.cli.running import run_in_account

EFS = {"efsVolumeConfiguration": {"fileSystemId": "fs-1"}}
VPC = "vpc-" + "a" * 8


def mount_volume(definition, volume, **mount_options):
    definition["volumes"] = [{"name": "data", **volume}]
    definition["containerDefinitions"][0]["mountPoints"] = [
        {"sourceVolume": "data", **mount_options}
    ]


class RollingAccount(Account):
    """Runs etcd in the ECS cluster ``main``, without a load balancer, and passes every check.

    One name creates a service with three tasks. Several names create one service per node, each
    with its own zone and volume. ``groups`` maps security groups to inbound rules, and ``streams``
    maps log streams to lines.
    """

    def __init__(self, *names):
        super().__init__(ECS)
        self.services, self.definitions, self.retirement_wait = {}, {}, "7"
        self.streams = {}
        self.inbound = {"IpProtocol": "-1", "IpRanges": [{"CidrIp": "10.0.0.0/8"}]}
        self.groups = {"sg-" + "a" * 8: [self.inbound]}
        for number, name in enumerate(names):
            self.add(name)
            if len(names) > 1:
                subnet = self.network["subnets"][number % 3]
                self.network_of(name)["subnets"] = [subnet]
                self.services[name] |= {"desiredCount": 1, "runningCount": 1}
                self.percentages(name, 0, 100)
                mount_volume(self.definitions[name], EFS)

    def add(self, name, **overrides):
        """Add a service and its task definition."""
        revision = f"arn:aws:ecs:{REGION}:{ACCOUNT}:task-definition/{name}:7"
        self.definitions[name] = copy.deepcopy(self.definition)
        self.definitions[name] |= {"family": name, "taskDefinitionArn": revision}
        self.services[name] = copy.deepcopy(self.live) | {
            "serviceName": name,
            "serviceArn": f"arn:aws:ecs:{REGION}:{ACCOUNT}:service/main/{name}",
            "status": "ACTIVE",
            "desiredCount": 3,
            "taskDefinition": revision,
            "deploymentConfiguration": {},
            **overrides,
        }

    def percentages(self, name, low, high):
        """Set the service's ``minimumHealthyPercent`` and ``maximumPercent``."""
        limits = {"minimumHealthyPercent": low, "maximumPercent": high}
        self.services[name]["deploymentConfiguration"] |= limits

    def network_of(self, name):
        return self.services[name]["networkConfiguration"]["awsvpcConfiguration"]

    def app_of(self, name):
        """Return the service's main container definition."""
        return self.definitions[name]["containerDefinitions"][0]

    def init(self, file, *services):
        """Run ``init --from-service``, and return its exit code and stderr."""
        words = [word for service in services for word in ("--from-service", service)]
        code, _, stderr = run_in_account(self, file, "init", *words)
        return code, stderr

    def doctor(self, file):
        """Run ``doctor``, and return its checks by ``GROUP/NAME``."""
        groups = json.loads(run_in_account(self, file, "doctor", "--output", "json")[1])["groups"]
        return {
            f"{group['name']}/{check['name']}": check
            for group in groups
            for check in group["checks"]
        }

    def _described(self, name):
        service = self.services[name]
        shared = {
            key: service[key] for key in (*self.live, "capacityProviderStrategy") if key in service
        }
        primary = {"id": "ecs-svc/1", "status": "PRIMARY", "createdAt": datetime.now(UTC)}
        return {**service, "deployments": [{**shared, **primary}]}

    def _answers(self):
        subnets = [
            {
                "SubnetId": subnet,
                "VpcId": VPC,
                "AvailabilityZone": subnet[-1],
                "CidrBlock": "10.0.0.0/24",
            }
            for subnet in self.network["subnets"]
        ]
        groups = [
            {
                "GroupId": id,
                "VpcId": VPC,
                "IpPermissions": rules,
                "IpPermissionsEgress": [self.inbound],
            }
            for id, rules in self.groups.items()
        ]
        route = {"DestinationCidrBlock": "0.0.0.0/0", "TransitGatewayId": "tgw-1"}
        table = {"VpcId": VPC, "Associations": [{"Main": True}], "Routes": [route]}

        def services(services, **_):
            names = (service.rpartition("/")[2] for service in services)
            return {"services": [self._described(name) for name in names if name in self.services]}

        def definition(taskDefinition, **_):
            if "/" not in taskDefinition:
                raise make_client_error("ClientException")
            return {"taskDefinition": self.definitions[taskDefinition.split("/")[1][:-2]]}

        def events(logStreamName, nextToken="", **_):
            if logStreamName not in self.streams:
                raise make_client_error("ResourceNotFoundException")
            lines = [] if nextToken else self.streams[logStreamName]
            return {"events": [{"message": line} for line in lines], "nextBackwardToken": "end"}

        return super()._answers() | {
            "list_services": {
                "serviceArns": [service["serviceArn"] for service in self.services.values()]
            },
            "describe_services": services,
            "get_item": {},
            "describe_task_definition": definition,
            "describe_subnets": {"Subnets": subnets},
            "describe_security_groups": {"SecurityGroups": groups},
            "describe_route_tables": {"RouteTables": [table]},
            "describe_vpcs": {"Vpcs": [{"VpcId": VPC}]},
            "describe_alarms": {"MetricAlarms": [], "CompositeAlarms": []},
            "list_account_settings": {"settings": [{"value": self.retirement_wait}]},
            "get_parameter": make_client_error("ParameterNotFound"),
            "get_log_events": events,
        }
