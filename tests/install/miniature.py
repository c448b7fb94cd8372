"""Miniature blue/green stacks on the simulated AWS, for testing the commands' decisions quickly.

The commands run in this process. These templates replace the CDK's, and ``doctor`` and the Raft
cluster are scripted. ``tests/service_lifecycle/test_install.py`` uses the real ones.
"""

import json
import uuid
from dataclasses import replace

import pytest
import tomli_w

from awsstage.core.world import REGION
from awsstage.lambdas.code import build_zip_package as zipped
from awsstage.testing.service import prepare_sample_service as create_stage
from awsstage.testing.service import until
from quorumshift.adapters.aws.ecs.reader import find_service
from quorumshift.cli.commands.install import blue_green, installer, settings, waiting
from quorumshift.cli.main import main
from quorumshift.config import load, override
from quorumshift.config.reading import as_stored
from quorumshift.config.settings import Settings
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.environments import STATED_NAME_OUTPUT
from quorumshift.install.assembly import BUCKET, Stack, packed
from quorumshift.names import BLUE_GREEN_CONFIG_KEY, BLUE_GREEN_DESCRIPTION_SUFFIX
from quorumshift.report.model.nodes import NodeRow

REFUSED = 4
FAILING_CODE = zipped({"function.py": "def handler(*_):\n    raise OSError('there is no leader')"})
WAITING_STATE_MACHINE = {
    "StartAt": "Wait",
    "States": {"Wait": {"Type": "Wait", "Seconds": 86400, "End": True}},
}
VOTER = NodeRow("b1", "10.0.0.1", "task", "", RaftRole.VOTER, True, True, False, 2e9, True, "")
READY = waiting.ClusterStatus([VOTER], [VOTER.address])
UNLOCKED = replace(READY, nodes=[replace(VOTER, locked_until=None)])


def build_resource(kind, **properties):
    return {"Type": f"AWS::{kind}", "Properties": properties}


def build_ssm_parameter(value):
    return build_resource("SSM::Parameter", Type="String", Value=value)


def build_environment_output(configuration):
    environment = configuration.environment
    return {STATED_NAME_OUTPUT: {"Value": environment.name}} if environment.is_name_stated else {}


class Miniature:
    """Tests change ``resources`` and ``outputs``, which are keyed by the end of a stack's name."""

    def __init__(self, stage, role, folder, capsys):
        self.stage, self.role, self._capsys = stage, role, capsys
        self.client = stage.world.client
        self.name = f"m{uuid.uuid4().hex[:8]}"
        self.file = folder / "quorumshift.toml"
        self.cluster, self.doctor_groups = READY, ()
        self._tables = {
            "format": 4,
            "environment": {"name": "dev"},
            "notifications": {"email": "on-call@example.com"},
            "service": {"name": self.name},
            "names": {"cluster": stage.name, "service": stage.name},
            "load_balancer": {"plain_http": True},
            "deployment": {"engine": "ecs"},
        }
        self.edit({})
        one_task = build_resource(
            "ECS::Service",
            Cluster=stage.name,
            ServiceName=stage.name,
            TaskDefinition=stage.definition(),
            DesiredCount=1,
            LaunchType="FARGATE",
            NetworkConfiguration=stage.network,
        )
        self.resources = {
            "network": {"Vpc": build_resource("EC2::VPC", CidrBlock="10.9.0.0/16")},
            "service": {"Service": one_task},
            "deployment": {},
        }
        self.outputs = {part: {} for part in self.resources}

    def edit(self, changes):
        override(self._tables, changes)
        self.file.write_text(tomli_w.dumps(self._tables))

    def run(self, command, exit_code=0):
        """Run a command and check its exit code. Return its output, joined into one line."""
        actual = main([*command.split(), "--config", str(self.file), "--region", REGION])
        output = self._capsys.readouterr()
        assert actual == exit_code, output.err + output.out
        self.stdout = output.out
        return " ".join((output.err + output.out).split())

    def refuse(self, command, exit_code=REFUSED):
        """Like ``run``, but also check that no stack has changed."""
        before = self.count_events()
        output = self.run(command, exit_code)
        assert self.count_events() == before
        return output

    def wait_for_cluster(self, *_):
        """Return the scripted cluster once ECS's first deployment has ended. A real cluster isn't
        locked before then, and the next command would refuse to run."""
        ecs, name = self.stage.ecs, self.stage.name

        def list_active_deployments():
            return ecs.list_service_deployments(
                cluster=name, service=name, status=["PENDING", "IN_PROGRESS"]
            )["serviceDeployments"]

        if find_service(ecs, name, name):
            until(lambda: not list_active_deployments())
        return self.cluster

    def count_events(self):
        """Count the events of each stack that exists, by the end of its name."""
        client = self.client("cloudformation")
        names = client.get_paginator("describe_stacks").paginate().search("Stacks[].StackName")
        return {
            name.partition("-")[2]: len(client.describe_stack_events(StackName=name)["StackEvents"])
            for name in names
            if name.startswith(self.name)
        }

    def start_execution(self, machine):
        prefix = self.role.replace(":iam::", f":states:{REGION}:").rpartition(":")[0]
        arn = f"{prefix}:stateMachine:{self.name}-{machine}"
        started = self.client("stepfunctions").start_execution(stateMachineArn=arn, name="release")
        return started["executionArn"]

    def build_protected_balancer(self):
        return build_resource(
            "ElasticLoadBalancingV2::LoadBalancer",
            Name=self.name,
            Subnets=[subnet["SubnetId"] for subnet in self.stage.subnets()],
            LoadBalancerAttributes=[{"Key": "deletion_protection.enabled", "Value": "true"}],
        )

    def synthesize(self):
        configuration = load(self.file)
        stacks = []
        for part, resources in self.resources.items():
            is_pipeline = part == "deployment"
            description = BLUE_GREEN_DESCRIPTION_SUFFIX if is_pipeline else part
            template = {
                "Description": f"Service {self.name}: {description}",
                "Parameters": {BUCKET: {"Type": "String"}},
                "Resources": resources | (self._pipeline(configuration) if is_pipeline else {}),
                "Outputs": self.outputs[part] | build_environment_output(configuration),
            }
            key, text = packed(template)
            objects = {key: text, "code.zip": FAILING_CODE}
            protected = configuration.environment.is_kept
            stacks.append(Stack(f"{self.name}-{part}", template, key, objects, {}, protected))
        return stacks

    def synthesize_build_stack(self, tag):
        name = f"{self.name}-first-image"
        project = build_resource(
            "CodeBuild::Project",
            Name=name,
            ServiceRole=self.role,
            Source={"Type": "NO_SOURCE"},
            Artifacts={"Type": "NO_ARTIFACTS"},
            Environment={
                "Type": "LINUX_CONTAINER",
                "Image": "aws/codebuild/standard:7.0",
                "ComputeType": "BUILD_GENERAL1_SMALL",
                "EnvironmentVariables": [{"Name": "TAG", "Value": tag}],
            },
        )
        logs = build_resource("Logs::LogGroup", LogGroupName=f"/aws/codebuild/{name}")
        template = {
            "Description": f"Service {self.name}: builds its first image",
            "Parameters": {BUCKET: {"Type": "String"}},
            "Resources": {"Project": project, "Logs": logs},
        }
        key, text = packed(template)
        return Stack(name, template, key, {key: text}, {}, False)

    def _pipeline(self, configuration):
        names = configuration.names
        resources = {
            name: build_resource(
                "Lambda::Function",
                FunctionName=names.function(name),
                Role=self.role,
                Runtime="python3.14",
                Handler="function.handler",
                Timeout=60,
                Code={"S3Bucket": {"Ref": BUCKET}, "S3Key": "code.zip"},
                Environment={"Variables": Settings.unprovisioned(configuration).environment()},
            )
            for name in ("Observe", "Keep", "SaveSnapshot")
        }
        resources["Observe"]["Metadata"] = {BLUE_GREEN_CONFIG_KEY: as_stored(configuration)}
        for machine in ("deploy", "handover"):
            resources[machine] = build_resource(
                "StepFunctions::StateMachine",
                StateMachineName=f"{self.name}-{machine}",
                RoleArn=self.role,
                DefinitionString=json.dumps(WAITING_STATE_MACHINE),
            )
        resources["Alarm"] = build_resource(
            "CloudWatch::Alarm",
            AlarmName=names.unguarded,
            Namespace="Test",
            MetricName="Gaps",
            Statistic="Sum",
            Period=60,
            EvaluationPeriods=1,
            Threshold=0,
            ComparisonOperator="GreaterThanThreshold",
        )
        return resources


@pytest.fixture
def miniature(world, engine, role, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(world, "speed", 600)
    service = create_stage(world, engine)
    stacks = Miniature(service, role, tmp_path, capsys)

    def synthesize(run, *_, first_image=""):
        run.build_stack = stacks.synthesize_build_stack(first_image) if first_image else None
        return 0, stacks.synthesize()

    monkeypatch.setenv("AWS_ENDPOINT_URL", service.world.endpoint)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "test")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "test")
    monkeypatch.setattr(installer.Installer, "synthesize", synthesize)
    monkeypatch.setattr(blue_green.doctor, "run_checks", lambda _: stacks.doctor_groups)
    monkeypatch.setattr(blue_green, "wait_for_cluster", stacks.wait_for_cluster)
    monkeypatch.setattr(settings, "describe_pending_settings", lambda _: "")
    monkeypatch.setattr("quorumshift.install.stacks.PAUSE_SECONDS", 0.2)
    yield stacks
    if find_service(service.ecs, service.name, service.name):
        service.end()


def answer_prompt(monkeypatch, answer):
    """Pretend to have a terminal, and call ``answer`` instead of asking for confirmation."""
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)
    monkeypatch.setattr(installer, "ask_yes_no", lambda _: answer())
