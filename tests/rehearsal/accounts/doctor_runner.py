"""Runs ``quorumshift doctor`` against a simulated AWS account, and breaks resources for it to
find."""

import contextlib
import io
import json
import os
from pathlib import Path
from typing import Any

from awsstage.core.world import REGION, World
from quorumshift.cli.main import main
from quorumshift.names import Names

DoctorFindings = dict[str, Any]
LAMBDA_TRUST_STATEMENT = {
    "Effect": "Allow",
    "Principal": {"Service": "lambda.amazonaws.com"},
    "Action": "sts:AssumeRole",
}


def run_doctor(world: World, configuration: Path) -> DoctorFindings:
    """Return the exit ``code``, and the failed (``ng``) and skipped (``skip``) checks.

    Both groups of checks map ``group/check`` to the check's message and suggested fix.
    """
    os.environ |= {
        "AWS_ENDPOINT_URL": world.endpoint,
        "AWS_DEFAULT_REGION": REGION,
        "AWS_ACCESS_KEY_ID": "rehearsal",
        "AWS_SECRET_ACCESS_KEY": "rehearsal",
    }
    with contextlib.redirect_stdout(io.StringIO()) as stdout:
        code = main(["doctor", "--output", "json", "--config", str(configuration)])
    findings: DoctorFindings = {"code": code, "ng": {}, "skip": {}}
    for group in json.loads(stdout.getvalue())["groups"]:
        for check in group["checks"]:
            if check["state"] in findings:
                name = f"{group['name']}/{check['name']}"
                findings[check["state"]][name] = f"{check['seen']} {check['fix']}".strip()
    return findings


def break_resources(world: World, names: Names) -> None:
    """Make four operator mistakes: a wrong health check path, a deleted test listener, a deleted
    hook function and a wrong trust policy."""
    elb = world.client("elbv2")
    (blue,) = elb.describe_target_groups(Names=[names.blue])["TargetGroups"]
    elb.modify_target_group(TargetGroupArn=blue["TargetGroupArn"], HealthCheckPath="/nope")
    (balancer,) = elb.describe_load_balancers(Names=[names.balancer])["LoadBalancers"]
    listeners = elb.describe_listeners(LoadBalancerArn=balancer["LoadBalancerArn"])["Listeners"]
    (test_listener,) = (listener for listener in listeners if listener["Port"] == 9090)
    elb.delete_listener(ListenerArn=test_listener["ListenerArn"])
    world.client("lambda").delete_function(FunctionName=names.function("AfterInstall"))
    role = world.client("codedeploy").get_deployment_group(
        applicationName=names.application, deploymentGroupName=names.deployment_group
    )["deploymentGroupInfo"]["serviceRoleArn"]
    world.client("iam").update_assume_role_policy(
        RoleName=role.rpartition("/")[2],
        PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [LAMBDA_TRUST_STATEMENT]}),
    )
