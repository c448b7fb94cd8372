"""Installs a guard with the real 0.9.0 CLI, and upgrades it by following this CLI's refusal.

The test runs this module as a program, because a process can hold only one simulated account.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from quorumshift_rehearsal.waiting import wait_for
from tests.releases.checkout import ROOT, check_out
from tests.service_lifecycle.terminal import Terminal

RELEASE_0_9_0 = "61c3c1e3"
ROLLED_BACK, REFUSED = 3, 4
TIMEOUT_SECONDS = 600
REFUSED_COMMANDS = (
    *("status", "verify", "plan", "stop", "pause", "resume --yes", "rollback --yes"),
    *("deploy --image v1 --yes", "recover", "status --name orders"),
)


@pytest.mark.slow
@pytest.mark.timeout(1500)
def test_a_guard_from_0_9_0_is_refused_then_upgraded_with_its_hold_and_history(tmp_path):
    subprocess.run([sys.executable, "-m", __name__, tmp_path], cwd=ROOT, check=True)


def read_guard_table(account):
    dynamodb = account.world.client("dynamodb")
    (name,) = (name for name in dynamodb.list_tables()["TableNames"] if name.endswith("-guard"))
    return name, {item["id"]["S"]: item for item in dynamodb.scan(TableName=name)["Items"]}


def list_deployments(account, status=None):
    """Return the ARNs of the ``deploy`` state machine's executions."""
    steps = account.world.client("stepfunctions")
    machines = steps.list_state_machines()["stateMachines"]
    (arn,) = (one["stateMachineArn"] for one in machines if one["name"] == "orders-deploy")
    executions = steps.list_executions(stateMachineArn=arn)["executions"]
    return [one["executionArn"] for one in executions if status in (None, one["status"])]


def read_what_commands_could_change(account):
    ecs = account.world.client("ecs")
    (service,) = ecs.describe_services(
        cluster=account.configuration.names.cluster, services=["orders"]
    )["services"]
    state = json.loads(read_guard_table(account)[1]["state"]["value"]["S"])
    return {
        "record": state["record"],
        "executions": list_deployments(account),
        "revisions": ecs.list_task_definitions()["taskDefinitionArns"],
        "ECS deployments": [deployment["id"] for deployment in service["deployments"]],
    }


def deploy_with_another_tool(account, tag):
    ecs = account.world.client("ecs")
    definition = ecs.describe_task_definition(taskDefinition="orders")["taskDefinition"]
    container = definition["containerDefinitions"][0]
    container["image"] = re.sub(r"[:@][^/]*$", f":{tag}", container["image"])
    accepted = ecs.meta.service_model.operation_model("RegisterTaskDefinition").input_shape.members
    request = {key: value for key, value in definition.items() if key in accepted}
    arn = ecs.register_task_definition(**request)["taskDefinition"]["taskDefinitionArn"]
    location = {"cluster": account.configuration.names.cluster, "service": "orders"}
    (service,) = ecs.describe_services(cluster=location["cluster"], services=["orders"])["services"]
    # Otherwise, ECS would roll a bad version back before the guard could hold it.
    no_breaker = {"deploymentCircuitBreaker": {"enable": False, "rollback": False}}
    settings = service["deploymentConfiguration"] | no_breaker
    ecs.update_service(**location, taskDefinition=arn, deploymentConfiguration=settings)


def wait_until(account, condition, subject):
    wait_for(account.world, condition, subject, TIMEOUT_SECONDS)


def check_install_waits_for_a_deployment(account, terminal, old_release):
    terminal.run("quorumshift deploy --image v2 --approval --yes --wait-until approval")
    terminal.install_quorumshift()
    refusal = terminal.run("quorumshift install --yes", REFUSED)
    assert "can't be upgraded during a deployment" in refusal
    terminal.install_quorumshift(old_release)
    terminal.run("quorumshift approve && quorumshift watch")


def read_hold(terminal):
    return terminal.run_for_json("quorumshift status")["hold"]


def hold_a_deployment(account, terminal):
    account.program.push(account.world, "orders", "bad", "3", "exit")
    deploy_with_another_tool(account, "bad")
    wait_until(account, lambda: list_deployments(account, "FAILED"), "the hold")
    wait_until(account, lambda: not list_deployments(account, "RUNNING"), "the execution's end")
    hold = read_hold(terminal)
    assert hold
    return hold


def check_commands_are_refused(account, terminal):
    """Return the command that the refusal advises."""
    before = read_what_commands_could_change(account)
    for command in REFUSED_COMMANDS:
        refusal = terminal.run(f"quorumshift {command}", REFUSED)
        assert "The stacks run quorumshift 0.9.0" in refusal
    assert read_what_commands_could_change(account) == before
    return re.search("Upgrade them with `(.+?)`", terminal.run("quorumshift stop", REFUSED))[1]


def check_a_deleted_table_is_rebuilt(account, terminal, hold):
    account.world.client("dynamodb").delete_table(TableName=read_guard_table(account)[0])
    terminal.run("quorumshift install --restore-deleted --yes")
    wait_until(account, lambda: "state" in read_guard_table(account)[1], "the rebuilt state")
    assert read_hold(terminal) == hold


def main(folder):
    from awsstage.core.quotas import RAISED
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import

    old_release, terminal = check_out(RELEASE_0_9_0, folder), Terminal(folder)
    terminal.install_quorumshift(old_release)
    terminal.run("quorumshift init --server etcd --engine rolling")
    settings = {"deployment.node_bake_seconds": 1, "deployment.roll_back_others": False}
    terminal.edit_configuration({"environment.name": "dev", **settings})
    with EmptyAccount(terminal, quotas=RAISED) as account:
        account.world.client("ecr").create_repository(
            repositoryName="orders", imageTagMutability="IMMUTABLE"
        )
        for tag in ("v1", "v2"):
            account.push_image(tag)
        terminal.run("quorumshift install --yes")
        check_install_waits_for_a_deployment(account, terminal, old_release)
        hold = hold_a_deployment(account, terminal)

        terminal.install_quorumshift()
        history = terminal.run_for_json("quorumshift history")
        result = terminal.run(f"{check_commands_are_refused(account, terminal)} --yes")
        assert "A deployment is unfinished" in result
        assert read_hold(terminal) == hold
        assert terminal.run_for_json("quorumshift history") == history

        check_a_deleted_table_is_rebuilt(account, terminal, hold)
        assert "Restored" in terminal.run("quorumshift stop", ROLLED_BACK)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
