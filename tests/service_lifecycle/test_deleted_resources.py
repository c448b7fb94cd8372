"""Deletes resources of a running etcd service, and follows ``doctor``'s advice.

The test runs this module as a program, like ``test_acceptance.py``.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.service_lifecycle.terminal import Terminal
from tests.service_lifecycle.test_install import remove_obstacles

FAILED, REFUSED = 1, 4
INSTALL = "quorumshift install --yes"
RECREATE = "quorumshift install --restore-deleted"
ALARM = "orders-green-response-time"


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_the_advice_for_deleted_resources_works(engine, tmp_path):
    command = [sys.executable, "-m", __name__, engine, tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


def list_failures(terminal):
    groups = terminal.run_for_json("quorumshift doctor", REFUSED)["groups"]
    return [check for group in groups for check in group["checks"] if check["state"] == "ng"]


def find_id(account, prefix):
    ids = account.list_physical_ids()
    return next(value for (_, name), value in ids.items() if name.startswith(prefix))


def read_routes(account):
    elbv2 = account.world.client("elbv2")
    (balancer,) = elbv2.describe_load_balancers()["LoadBalancers"]
    listeners = elbv2.describe_listeners(LoadBalancerArn=balancer["LoadBalancerArn"])["Listeners"]
    return [elbv2.describe_rules(ListenerArn=item["ListenerArn"])["Rules"] for item in listeners]


def delete_role(iam, name):
    """Delete a role, and return its trust policy and its inline policies."""
    trust = iam.get_role(RoleName=name)["Role"]["AssumeRolePolicyDocument"]
    policies = {}
    for policy in iam.list_role_policies(RoleName=name)["PolicyNames"]:
        policies[policy] = iam.get_role_policy(RoleName=name, PolicyName=policy)["PolicyDocument"]
        iam.delete_role_policy(RoleName=name, PolicyName=policy)
    iam.delete_role(RoleName=name)
    return trust, policies


def deploy_without_an_alarm(account, terminal):
    account.world.client("cloudwatch").delete_alarms(AlarmNames=[ALARM])
    assert "--ignore-firing-alarms" in terminal.run("quorumshift deploy --image v2 --yes", REFUSED)
    result = terminal.run_for_json("quorumshift deploy --image v2 --ignore-firing-alarms --yes")
    assert result["ignoredAlarms"] == [ALARM]
    assert RECREATE in terminal.run(INSTALL, FAILED)


def recreate_while_green_serves(account, terminal, engine):
    client = account.world.client
    client("lambda").delete_function(FunctionName="orders-before-install")
    client("stepfunctions").delete_state_machine(
        stateMachineArn=find_id(account, "WorkflowsHandoverA")
    )
    client("sns").delete_topic(TopicArn=find_id(account, "NotificationsTopicA"))
    client("scheduler").delete_schedule(Name=account.configuration.names.canary)
    client("dynamodb").delete_table(TableName=find_id(account, "OwnerTable"))
    client("logs").delete_log_group(logGroupName=find_id(account, "WorkflowsDeployLogs"))
    bucket = find_id(account, "SnapshotBucketE")
    for item in client("s3").list_objects_v2(Bucket=bucket).get("Contents", ()):
        client("s3").delete_object(Bucket=bucket, Key=item["Key"])
    client("s3").delete_bucket(Bucket=bucket)
    delete_role(client("iam"), find_id(account, "FunctionsValidateRequestRole"))
    if engine == "codedeploy":
        client("codedeploy").delete_application(applicationName="orders")
    before = account.list_tasks(), read_routes(account)

    failures = [failure for failure in list_failures(terminal) if "not found" in failure["seen"]]
    assert len(failures) >= 5, failures
    assert all(RECREATE in failure["fix"] for failure in failures), failures
    terminal.run(f"{RECREATE} --yes")

    assert (account.list_tasks(), read_routes(account)) == before
    terminal.run("quorumshift doctor")
    assert terminal.run_for_json(INSTALL)["ending"] == "unchanged"


def recreate_the_execution_role(account, terminal):
    iam, name = account.world.client("iam"), find_id(account, "ServiceTaskDefinitionExecutionRole5")
    trust, policies = delete_role(iam, name)
    assert "create a role with the same name" in list_failures(terminal)[0]["fix"]
    assert "create a role with the same name" in terminal.run(f"{RECREATE} --yes", FAILED)
    iam.create_role(RoleName=name, AssumeRolePolicyDocument=json.dumps(trust))
    for policy, document in policies.items():
        iam.put_role_policy(RoleName=name, PolicyName=policy, PolicyDocument=json.dumps(document))


def recreate_the_tasks_log_group(account, terminal):
    account.world.client("logs").delete_log_group(logGroupName="/ecs/orders")
    *_, failure = list_failures(terminal)
    assert "/ecs/orders" in failure["seen"]
    terminal.run("\n".join(re.findall("`(.+?)`", failure["fix"])))


def replace_the_secret(account, terminal):
    secrets = account.world.client("secretsmanager")
    secrets.delete_secret(SecretId="orders/key", ForceDeleteWithoutRecovery=True)
    assert any("adopt.retired_secrets" in failure["fix"] for failure in list_failures(terminal))
    terminal.edit_configuration(
        {"service.secrets.KEY": "key2", "adopt.retired_secrets": ["orders/key"]}
    )
    terminal.run(f"{INSTALL} --apply-settings")
    terminal.run("quorumshift doctor")


def reinstall_without_a_listener(account, terminal):
    elbv2 = account.world.client("elbv2")
    ids = account.list_physical_ids().values()
    elbv2.delete_listener(ListenerArn=next(arn for arn in ids if ":listener/" in (arn or "")))
    assert any("reinstall the service" in failure["fix"] for failure in list_failures(terminal))
    snapshot = terminal.run_for_json("quorumshift uninstall --yes --delete-service orders")
    assert snapshot["snapshot"]
    terminal.edit_configuration({"service.image_tag": "v2"})  # `install` refuses an older image
    account.wait_until_no_vcpus_are_reported()
    remove_obstacles(terminal, INSTALL)
    terminal.run(INSTALL)
    terminal.run("quorumshift doctor")


def main(engine, folder):
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("quorumshift init --server etcd")
    terminal.edit_configuration(
        SETTINGS | {"deployment.engine": engine, "service.secrets.KEY": "key"}
    )
    with EmptyAccount(terminal) as account:
        ecr = account.world.client("ecr")
        ecr.create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        for tag in ("v1", "v2"):
            account.push_image(tag)
        terminal.run(INSTALL)
        deploy_without_an_alarm(account, terminal)
        recreate_while_green_serves(account, terminal, engine)
        if engine == "ecs":  # the advice for these resources is the same for both engines
            recreate_the_execution_role(account, terminal)
            recreate_the_tasks_log_group(account, terminal)
            replace_the_secret(account, terminal)
            reinstall_without_a_listener(account, terminal)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
