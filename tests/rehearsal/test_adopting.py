"""A service that CodeDeploy deploys is adopted with its deployment group, under load: from
``init --from-service`` to the end of the first deployment."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from awsstage.cloudformation.provision import provision
from awsstage.core.world import ACCOUNT, REGION, World
from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.result import Outcome, Result
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.synthesis import assembly
from tests.rehearsal.quick import calm
from tests.synthesized import ETCD

pytestmark = pytest.mark.slow

GROUP = {"applicationName": "shop", "deploymentGroupName": "shop-ledger"}
ALARM = "failed payments"
CANARY = "CodeDeployDefault.ECSCanary10Percent5Minutes"


def provision_as_a_team(world: World, made: Path) -> dict[str, str]:
    """Network and service, and a deployment group with an alarm and without automatic rollback."""
    folder = shutil.copytree(made, world.directory / "team")
    manifest = json.loads((folder / "manifest.json").read_text())
    stacks = manifest["artifacts"]
    manifest["artifacts"] = {name: one for name, one in stacks.items() if "-deployment" not in name}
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
    routes = {one["Port"]: {"listenerArns": [one["ListenerArn"]]} for one in listeners}
    trusts = {"Effect": "Allow", "Principal": {"Service": "codedeploy.amazonaws.com"}}
    may = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    iam.create_role(
        RoleName="shop", AssumeRolePolicyDocument=policy(trusts, Action="sts:AssumeRole")
    )
    iam.put_role_policy(RoleName="shop", PolicyName="all", PolicyDocument=policy(may))
    pair = {"targetGroups": [{"name": "sample-blue"}, {"name": "sample-green"}]}
    pair |= {"prodTrafficRoute": routes[8080], "testTrafficRoute": routes[9090]}
    ends = {"action": "TERMINATE", "terminationWaitTimeInMinutes": 2}
    codedeploy.create_application(applicationName="shop", computePlatform="ECS")
    codedeploy.create_deployment_group(
        **GROUP,
        serviceRoleArn=f"arn:aws:iam::{ACCOUNT}:role/shop",
        deploymentConfigName=CANARY,
        ecsServices=[{"clusterName": "sample-cluster", "serviceName": "ledger"}],
        loadBalancerInfo={"targetGroupPairInfoList": [pair]},
        alarmConfiguration={"enabled": True, "alarms": [{"name": ALARM}]},
        blueGreenDeploymentConfiguration={"terminateBlueInstancesOnDeploymentSuccess": ends},
    )
    return outputs


def policy(statement: dict, **more: str) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [statement | more]})


class Adoption(Rehearsal):
    """Follows docs/adopting.md when the team's service is up, and then deploys."""

    monkeypatch: pytest.MonkeyPatch
    capsys: pytest.CaptureFixture[str]

    def _deploy(self) -> Result:
        file, keys = self.world.directory / "drafted.toml", "rehearsal"
        for name, value in (
            ("AWS_ENDPOINT_URL", self.world.endpoint),
            ("AWS_ACCESS_KEY_ID", keys),
            ("AWS_SECRET_ACCESS_KEY", keys),
        ):
            self.monkeypatch.setenv(name, value)
        where = ("--config", str(file), "--region", REGION)
        assert main(["init", "--from-service", "sample-cluster/ledger", *where]) == 0
        assert self.capsys.readouterr().err == ""
        own = f"own = {json.dumps([ALARM])}\n"
        assert own in file.read_text()
        file.write_text(calm(file.read_text()) + own)
        assert main(["doctor", *where]) == 0, self.capsys.readouterr().out
        provision(self.world, assembly(file, {}, print))
        assert main(["doctor", *where]) == 0, self.capsys.readouterr().out
        self.configuration = load(file)
        return super()._deploy()


def test_a_service_is_adopted_with_its_group_and_deployed(tmp_path, monkeypatch, capsys):
    file = tmp_path / "team.toml"
    file.write_text(ETCD.read_text() + '\n[names]\nservice = "ledger"\n')
    monkeypatch.setattr("quorumshift_rehearsal.run.provision", provision_as_a_team)
    with Adoption(Options(3, 20, 20, 60.0, None, file)) as adoption:
        adoption.monkeypatch, adoption.capsys = monkeypatch, capsys
        result = adoption.run()
        codedeploy = adoption.world.client("codedeploy")
        applications = codedeploy.list_applications()["applications"]
        group = codedeploy.get_deployment_group(**GROUP)["deploymentGroupInfo"]
        (made,) = codedeploy.list_deployments(**GROUP)["deployments"]
        deployment = codedeploy.get_deployment(deploymentId=made)["deploymentInfo"]
        alarms = adoption.world.client("cloudwatch").describe_alarms()["MetricAlarms"]
    assert (result.outcome, result.version_served) == (Outcome.DEPLOYED, "2"), result.cause
    assert (result.requests.failed, result.losses, result.quorum.lost_seconds) == (0, (), 0)
    assert (applications, group["alarmConfiguration"]["alarms"]) == (["shop"], [{"name": ALARM}])
    assert deployment["deploymentConfigName"] == CANARY
    assert deployment["autoRollbackConfiguration"]["enabled"]
    watched = {one["name"] for one in deployment["overrideAlarmConfiguration"]["alarms"]}
    assert watched == {ALARM, *adoption.configuration.names.alarms}
    assert watched <= {one["AlarmName"] for one in alarms}
    shutil.rmtree(result.logs)
