"""Tests adopting an existing CodeDeploy service and its deployment group under load, from ``init
--from-service`` through the first deployment to ``uninstall``."""

import json
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import tomli_w

from awsstage.cloudformation.provision import provision
from awsstage.core.world import ACCOUNT, REGION, World
from quorumshift.adapters.aws.ecs.service import describe
from quorumshift.adapters.bootstrap_port import BootstrapPort
from quorumshift.adapters.http import post
from quorumshift.config import load
from quorumshift_rehearsal import run
from quorumshift_rehearsal.deploying.execution import list_active_executions
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.result import Outcome, Result
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.synthesis import ROOT
from tests.rehearsal.quick_config import relax_alarms
from tests.synthesized import ETCD

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

GROUP = {"applicationName": "shop", "deploymentGroupName": "shop-ledger"}
ALARM = "failed payments"
CANARY = "CodeDeployDefault.ECSCanary10Percent5Minutes"


def provision_existing_service(world: World, assembly: Path) -> dict[str, str]:
    """Network and service, and a deployment group with an alarm and without automatic rollback."""
    folder = shutil.copytree(assembly, world.directory / "team")
    manifest = json.loads((folder / "manifest.json").read_text())
    stacks = manifest["artifacts"]
    manifest["artifacts"] = {
        name: stack for name, stack in stacks.items() if "-deployment" not in name
    }
    (folder / "manifest.json").write_text(json.dumps(manifest))
    outputs = provision(world, folder)
    world.client("cloudwatch").put_metric_alarm(
        AlarmName=ALARM,
        Namespace="Shop",
        MetricName="Failed",
        Statistic="Sum",
        Period=60,
        EvaluationPeriods=1,
        Threshold=0,
        ComparisonOperator="GreaterThanThreshold",
    )
    elb, codedeploy, iam = map(world.client, ("elbv2", "codedeploy", "iam"))
    (balancer,) = elb.describe_load_balancers()["LoadBalancers"]
    listeners = elb.describe_listeners(LoadBalancerArn=balancer["LoadBalancerArn"])["Listeners"]
    routes = {
        listener["Port"]: {"listenerArns": [listener["ListenerArn"]]} for listener in listeners
    }
    if "rules" in sys.argv:
        for listener in listeners:
            move_behind_rule(elb, listener)
    trusts = {"Effect": "Allow", "Principal": {"Service": "codedeploy.amazonaws.com"}}
    allow_all = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    iam.create_role(
        RoleName="shop", AssumeRolePolicyDocument=build_policy_json(trusts, Action="sts:AssumeRole")
    )
    iam.put_role_policy(
        RoleName="shop", PolicyName="all", PolicyDocument=build_policy_json(allow_all)
    )
    pair = {"targetGroups": [{"name": "sample-blue"}, {"name": "sample-green"}]}
    pair |= {"prodTrafficRoute": routes[8080], "testTrafficRoute": routes[9090]}
    termination = {"action": "TERMINATE", "terminationWaitTimeInMinutes": 2}
    codedeploy.create_application(applicationName="shop", computePlatform="ECS")
    codedeploy.create_deployment_group(
        **GROUP,
        serviceRoleArn=f"arn:aws:iam::{ACCOUNT}:role/shop",
        deploymentConfigName=CANARY,
        ecsServices=[{"clusterName": "sample-cluster", "serviceName": "ledger"}],
        loadBalancerInfo={"targetGroupPairInfoList": [pair]},
        alarmConfiguration={"enabled": True, "alarms": [{"name": ALARM}]},
        blueGreenDeploymentConfiguration={"terminateBlueInstancesOnDeploymentSuccess": termination},
    )
    return outputs


def move_behind_rule(elb, listener: dict) -> None:
    arn = listener["ListenerArn"]
    conditions = [{"Field": "path-pattern", "Values": ["/*"]}]
    actions = listener["DefaultActions"]
    elb.create_rule(ListenerArn=arn, Priority=10, Conditions=conditions, Actions=actions)
    response = {"StatusCode": "404", "ContentType": "text/plain"}
    not_found = {"Type": "fixed-response", "FixedResponseConfig": response}
    elb.modify_listener(ListenerArn=arn, DefaultActions=[not_found])


def build_policy_json(statement: dict, **more: str) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [statement | more]})


def run_cli(*words: str) -> str:
    """Run a command that must succeed, and return its stderr."""
    process = subprocess.run(
        [sys.executable, "-m", "quorumshift.cli.main", *words],
        capture_output=True,
        text=True,
        check=False,
    )
    assert process.returncode == 0, process.stdout + process.stderr
    return process.stderr


class Adoption(Rehearsal):
    """Follows docs/blue-green/adopting.md when the team's service is up, and then deploys."""

    bootstrapped = False

    def _is_up(self) -> bool:
        """The team has no function that bootstraps its cluster, and does that by hand."""
        tasks = [*read_instances(self.ecs.instances_path("ledger"))]
        port = self.configuration.raft.bootstrap_port
        statuses = {} if self.bootstrapped else BootstrapPort(port).statuses(tasks)
        nodes = [{"address": address, "node": one.node} for address, one in statuses.items() if one]
        if len(nodes) == self.options.nodes:
            for address in tasks:
                body = {"cluster": "ledger", "nodes": nodes}
                assert post(address, port, "/bootstrap", body, 5).status < 300
            self.bootstrapped = True
        return super()._is_up()

    def _deploy(self) -> Result:
        file = self.world.directory / "drafted.toml"
        keys = dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), "rehearsal")
        os.environ.update(keys, AWS_ENDPOINT_URL=self.world.endpoint)
        where = ("--config", str(file), "--region", REGION)
        assert (
            run_cli(
                "init",
                "--from-service",
                "sample-cluster/ledger",
                "--email",
                "on-call@example.com",
                *where,
            )
            == ""
        )
        own = f"own = {json.dumps([ALARM])}\n"
        assert own in file.read_text()
        file.write_text(relax_alarms(file.read_text()) + own)
        run_cli("doctor", *where)
        assert "a month (monitoring $17)" in run_cli("install", "--yes", *where)
        run_cli("doctor", *where)
        self.configuration = load(file)
        self.file, self.where = file, where
        return super()._deploy()

    def move_to_ecs(self) -> None:
        """After this, the team's service refers to our hooks, alarms and traffic role."""
        tables = tomllib.loads(self.file.read_text())
        tables["deployment"] |= {"engine": "ecs", "moved_from_codedeploy": True}
        self.file.write_text(tomli_w.dumps(tables))
        run_cli("install", "--yes", *self.where)
        run_cli("deploy", "--yes", "--deployment-config", "blue-green", *self.where)
        assert self.describe_service()["deploymentConfiguration"]["lifecycleHooks"]

    def describe_service(self) -> dict:
        return describe(self.world.client("ecs"), "sample-cluster", "ledger")

    def uninstall(self) -> None:
        """The same tasks keep running, and need nothing that was deleted."""
        names, stacks = self.configuration.names, self.world.client("cloudformation")
        self._wait_until(
            lambda: not list_active_executions(self.world, names.handover), "the handovers to end"
        )
        voters = {task.arn for task in self.ecs.tasks() if task.pid and task.protected}
        for stack in stacks.describe_stacks()["Stacks"]:
            stacks.update_termination_protection(
                StackName=stack["StackName"], EnableTerminationProtection=False
            )
        run_cli("uninstall", "--yes", "--keep-service", *self.where)
        left = {stack["StackName"] for stack in stacks.describe_stacks()["Stacks"]}
        assert left == {"sample-network", "sample-service"}
        tasks = {task.arn: task.protected for task in self.ecs.tasks() if task.pid}
        assert (tasks, len(voters)) == (dict.fromkeys(voters, False), 3)
        service = self.describe_service()
        if advanced := service["loadBalancers"][0].get("advancedConfiguration"):
            self.world.client("iam").get_role(RoleName=advanced["roleArn"].rpartition("/")[2])
            assert not service["deploymentConfiguration"].get("lifecycleHooks")
            assert service["deploymentConfiguration"]["alarms"]["alarmNames"] == [ALARM]


def adopt_and_deploy(file: Path) -> None:
    run.provision = provision_existing_service
    with Adoption(Options(3, 20, 20, 60.0, None, file)) as adoption:
        result = adoption.run()
        codedeploy = adoption.world.client("codedeploy")
        applications = codedeploy.list_applications()["applications"]
        group = codedeploy.get_deployment_group(**GROUP)["deploymentGroupInfo"]
        (deployment_id,) = codedeploy.list_deployments(**GROUP)["deployments"]
        deployment = codedeploy.get_deployment(deploymentId=deployment_id)["deploymentInfo"]
        if "rules" not in sys.argv:
            adoption.move_to_ecs()
        adoption.uninstall()
    assert (result.outcome, result.version_served) == (Outcome.DEPLOYED, "2"), result
    assert (result.requests.failed, result.losses) == (0, ()), result
    assert (applications, group["alarmConfiguration"]["alarms"]) == (["shop"], [{"name": ALARM}])
    assert deployment["deploymentConfigName"] == CANARY
    assert deployment["autoRollbackConfiguration"]["enabled"]
    assert not deployment["overrideAlarmConfiguration"]["enabled"]  # the poll watches them
    shutil.rmtree(result.logs)


# The team's listeners forward traffic with either their default actions or listener rules.
@pytest.mark.parametrize("routing", ["default-actions", "rules"])
def test_existing_codedeploy_service_is_adopted_deployed_and_uninstalled(
    tmp_path: Path, routing: str
) -> None:
    """Runs ``adopt_and_deploy`` in a subprocess, because other tests use the same names and
    ports."""
    file = tmp_path / "team.toml"
    file.write_text(relax_alarms(ETCD.read_text()) + '\n[names]\nservice = "ledger"\n')
    done = subprocess.run(
        [sys.executable, "-m", __name__, str(file), routing],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr[-6000:]


if __name__ == "__main__":
    adopt_and_deploy(Path(sys.argv[1]))
