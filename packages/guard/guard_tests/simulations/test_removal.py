"""Tests installing, updating and deleting the guard's real stack, on the simulated AWS."""

import json
import shutil

import pytest
from botocore.exceptions import ClientError

from awsstage.cloudformation.provision import ProvisionFailed, provision
from awsstage.testing.service import engine, prepare_sample_service, until
from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection
from quorumshift.adapters.clock import SystemClock
from quorumshift_rehearsal.synthesis import get_assembly
from tests.synthesized import ROLLING

pytestmark = pytest.mark.slow

__all__ = ["engine"]

SERVICES = ("zk-1", "zk-2", "zk-3")


class GuardedServices:
    """Three services and their guard. The guard has locked two tasks, and someone else has
    protected the third. The tasks run no Raft server, so installing with ``nodes="running"`` fails.
    """

    def __init__(self, aws, engine, folder, nodes="new"):
        self.world, self.stage = aws.world, prepare_sample_service(aws.world, engine)
        self.name, self.ecs = self.stage.name, self.stage.ecs
        self.stacks, self.stack = self.world.client("cloudformation"), f"{self.name}-deployment"
        self.group = self.stage.network["awsvpcConfiguration"]["securityGroups"][0]
        definition = self.stage.definition()
        for service in SERVICES:
            self.ecs.create_service(
                cluster=self.name,
                serviceName=service,
                taskDefinition=definition,
                desiredCount=1,
                launchType="FARGATE",
                networkConfiguration=self.stage.network,
            )
        until(lambda: all(self._is_steady(description) for description in self.services()))
        self.tasks = self.ecs.list_tasks(cluster=self.name)["taskArns"]
        aws.schedules.hold(f"{self.name}-keeper")
        self.assembly = shutil.copytree(get_assembly(ROLLING, {}, print), folder / "assembly")
        self._adapt(nodes)
        provision(self.world, self.assembly)
        EcsTaskProtection(self.ecs, self.name, SystemClock()).lock(self.tasks[:2], 2880)
        self.stage.protect(self.tasks[2:])

    def _is_steady(self, service):
        return any("steady state" in event["message"] for event in service["events"])

    def _adapt(self, nodes):
        """Replace the template's sample names and IDs with those of the simulated account."""
        first, second = self.stage.subnets()
        replacements = {
            "keeper-keeper": f"{self.name}-KEEPER",
            "keeper": self.name,
            "KEEPER": "keeper",
            "shared": self.name,
            "vpc-0123456789abcdef0": first["VpcId"],
            "subnet-0123456789abcdef0": first["SubnetId"],
            "subnet-0123456789abcdef1": second["SubnetId"],
            "sg-0123456789abcdef0": self.group,
            '"running"': f'"{nodes}"',
            '"Seconds": 200': '"Seconds": 0',
        }
        for file in list(self.assembly.glob("*.json")):
            text = file.read_text()
            for placeholder, actual in replacements.items():
                text = text.replace(placeholder, actual)
            file.with_name(file.name.replace("keeper", self.name)).write_text(text)

    def services(self):
        return self.ecs.describe_services(cluster=self.name, services=SERVICES)["services"]

    def protected(self):
        """Return whether each task has scale-in protection."""
        protections = self.ecs.get_task_protection(cluster=self.name, tasks=self.tasks)[
            "protectedTasks"
        ]
        return [protection["protectionEnabled"] for protection in protections]

    def update(self, change):
        """Apply ``change`` to the template's resources, and update the stack."""
        file = self.assembly / f"{self.stack}.template.json"
        template = json.loads(file.read_text())
        change(template["Resources"])
        file.write_text(json.dumps(template))
        provision(self.world, self.assembly)

    def delete_services(self, names):
        for name in names:
            self.ecs.delete_service(cluster=self.name, service=name, force=True)


@pytest.fixture
def guarded(aws, engine, tmp_path):
    installation = GuardedServices(aws, engine, tmp_path)
    yield installation
    installation.delete_services(
        service["serviceName"]
        for service in installation.services()
        if service["status"] == "ACTIVE"
    )


def test_deleting_the_stack_releases_our_locks_and_leaves_the_services_as_they_were(guarded):
    before = [one["deployments"] for one in guarded.services()]
    assert guarded.protected() == [True, True, True]
    guarded.stacks.delete_stack(StackName=guarded.stack)
    assert guarded.protected() == [False, False, True]
    tasks = guarded.ecs.describe_tasks(cluster=guarded.name, tasks=guarded.tasks, include=["TAGS"])
    assert [(one["lastStatus"], one.get("tags", [])) for one in tasks["tasks"]] == [
        ("RUNNING", [])
    ] * 3
    assert [one["deployments"] for one in guarded.services()] == before
    groups = guarded.world.client("ec2").describe_security_groups(GroupIds=[guarded.group])
    assert groups["SecurityGroups"][0]["IpPermissions"] == []


def test_a_first_installation_fails_unless_the_nodes_answer(aws, engine, tmp_path):
    with pytest.raises(ProvisionFailed, match=r"no response from 127\..* security group allows"):
        GuardedServices(aws, engine, tmp_path, "running")


def test_stack_update_skips_the_reachability_check_even_if_it_adds_the_check(guarded):
    # `Reachable` is the check. If it ran with "running", it would fail and `update` would raise.
    def add(resources):
        resources["Again"] = json.loads(json.dumps(resources["Reachable"]))
        for name in ("Again", "Reachable"):
            resources[name]["Properties"]["Nodes"] = "running"

    guarded.update(add)
    assert guarded.protected() == [True, True, True]


def test_stack_update_releases_no_lock_even_if_it_removes_the_vote_locks_resource(guarded):
    def change(resources):
        resources["VoteLocks"]["Properties"]["Service"] = "another"

    def remove(resources):
        del resources["VoteLocks"]
        for one in resources.values():
            one["DependsOn"] = [name for name in one.get("DependsOn", ()) if name != "VoteLocks"]

    for update in (change, remove):
        guarded.update(update)
        assert guarded.protected() == [True, True, True]
    group = f"/aws/lambda/{guarded.name}-release-locks"
    said = guarded.world.client("logs").filter_log_events(logGroupName=group)["events"]
    # The function logs this line for every custom resource request that succeeds.
    assert sum("Released 0 locks" in one["message"] for one in said) == 5  # two are checks


def test_update_to_observe_only_fails_while_the_guard_still_holds_locks(guarded):
    def observe(resources):
        resources["VoteLocks"]["Properties"]["Observes"] = "true"

    with pytest.raises(ProvisionFailed, match="quorumshift unlock --all"):
        guarded.update(observe)
    assert guarded.protected() == [True, True, True]
    EcsTaskProtection(guarded.ecs, guarded.name, SystemClock()).release(guarded.tasks[:2])
    guarded.update(observe)  # no longer raises


def test_stack_deletion_fails_if_unlocking_is_denied_and_can_be_retried(guarded):
    iam, lambdas = guarded.world.client("iam"), guarded.world.client("lambda")
    role = lambdas.get_function_configuration(FunctionName=f"{guarded.name}-release-locks")["Role"]
    policy = {"RoleName": role.rpartition("/")[2], "PolicyName": "denied"}
    denied = {"Effect": "Deny", "Action": "ecs:UpdateTaskProtection", "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": [denied]})
    iam.put_role_policy(**policy, PolicyDocument=document)
    with pytest.raises(
        ClientError, match=r"Could not unlock the tasks: .* deleting the stack again"
    ):
        guarded.stacks.delete_stack(StackName=guarded.stack)
    assert guarded.protected() == [True, True, True]
    iam.delete_role_policy(**policy)
    guarded.stacks.delete_stack(StackName=guarded.stack)
    assert guarded.protected() == [False, False, True]


def test_the_stack_can_be_deleted_after_the_services(guarded):
    guarded.delete_services(SERVICES)
    guarded.stacks.delete_stack(StackName=guarded.stack)
    listed = guarded.stacks.describe_stacks()["Stacks"]
    assert guarded.stack not in [one["StackName"] for one in listed]


def test_keep_alive_pings_invoke_the_release_function_without_releasing_locks(guarded):
    steps = guarded.world.client("stepfunctions")
    machines = {one["name"]: one for one in steps.list_state_machines()["stateMachines"]}
    arn = machines[f"{guarded.name}-pings"]["stateMachineArn"]
    execution = {"executionArn": steps.start_execution(stateMachineArn=arn)["executionArn"]}
    until(lambda: steps.describe_execution(**execution)["status"] != "RUNNING", 300)
    events = steps.get_execution_history(**execution, maxResults=1000)["events"]
    exited = [one["stateExitedEventDetails"] for one in events if one["type"] == "TaskStateExited"]
    outputs = {one["name"]: one["output"] for one in exited}
    assert "ReleaseLocks" in outputs
    assert set(outputs.values()) == {"{}"}  # a pinged handler returns an empty object
    assert guarded.protected() == [True, True, True]
