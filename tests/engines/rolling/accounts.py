"""A team's account with rolling services, as AWS's APIs describe it."""

from __future__ import annotations

import copy
import json
from datetime import UTC, datetime

from tests.adapters.aws.api import refusal
from tests.cli.accounts import ACCOUNT, ECS, REGION, Account
from tests.cli.running import run

EFS = {"efsVolumeConfiguration": {"fileSystemId": "fs-1"}}
VPC = "vpc-" + "a" * 8


def mount(definition, volume, **how):
    definition["volumes"] = [{"name": "data", **volume}]
    definition["containerDefinitions"][0]["mountPoints"] = [{"sourceVolume": "data", **how}]


class RollingAccount(Account):
    """etcd in the cluster ``main``, without a load balancer: one service with three tasks, or one
    for each node, in a zone of its own and with a volume. Nothing is in the way."""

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
                mount(self.definitions[name], EFS)

    def add(self, name, **changed):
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
            **changed,
        }

    def percentages(self, name, low, high):
        limits = {"minimumHealthyPercent": low, "maximumPercent": high}
        self.services[name]["deploymentConfiguration"] |= limits

    def network_of(self, name):
        return self.services[name]["networkConfiguration"]["awsvpcConfiguration"]

    def app_of(self, name):
        return self.definitions[name]["containerDefinitions"][0]

    def init(self, file, *which):
        """Return the exit code and what was printed."""
        words = [word for one in which for word in ("--from-service", one)]
        code, _, said = run(self, file, "init", *words)
        return code, said

    def doctor(self, file):
        """Return ``group/check`` → check."""
        groups = json.loads(run(self, file, "doctor", "--output", "json")[1])["groups"]
        return {f"{one['name']}/{each['name']}": each for one in groups for each in one["checks"]}

    def _described(self, name):
        service = self.services[name]
        shared = {
            key: service[key] for key in (*self.live, "capacityProviderStrategy") if key in service
        }
        primary = {"id": "ecs-svc/1", "status": "PRIMARY", "createdAt": datetime.now(UTC)}
        return {**service, "deployments": [{**shared, **primary}]}

    def _answers(self):
        subnets = [
            {"SubnetId": one, "VpcId": VPC, "AvailabilityZone": one[-1], "CidrBlock": "10.0.0.0/24"}
            for one in self.network["subnets"]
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
            names = (one.rpartition("/")[2] for one in services)
            return {"services": [self._described(one) for one in names if one in self.services]}

        def definition(taskDefinition, **_):
            if "/" not in taskDefinition:
                raise refusal("ClientException")
            return {"taskDefinition": self.definitions[taskDefinition.split("/")[1][:-2]]}

        def events(logStreamName, nextToken="", **_):
            if logStreamName not in self.streams:
                raise refusal("ResourceNotFoundException")
            lines = [] if nextToken else self.streams[logStreamName]
            return {"events": [{"message": one} for one in lines], "nextBackwardToken": "end"}

        return super()._answers() | {
            "list_services": {"serviceArns": [one["serviceArn"] for one in self.services.values()]},
            "describe_services": services,
            "get_item": {},
            "describe_task_definition": definition,
            "describe_subnets": {"Subnets": subnets},
            "describe_security_groups": {"SecurityGroups": groups},
            "describe_route_tables": {"RouteTables": [table]},
            "describe_vpcs": {"Vpcs": [{"VpcId": VPC}]},
            "describe_alarms": {"MetricAlarms": [], "CompositeAlarms": []},
            "list_account_settings": {"settings": [{"value": self.retirement_wait}]},
            "get_parameter": refusal("ParameterNotFound"),
            "get_log_events": events,
        }
