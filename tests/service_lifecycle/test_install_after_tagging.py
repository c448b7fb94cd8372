"""Someone tags the service's stack while green serves, and ``cdk deploy`` later removes the tag.

It then tries ``cdk deploy`` with a nameless file, and as a downgrade.
The test runs this module as a program, like ``test_acceptance.py``.
"""

import json
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorumshift.domain.releases import VERSION
from tests.service_lifecycle.terminal import Terminal

INSTALL = "quorumshift install --yes"
STACK = "orders-service"


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_the_listeners_are_repaired_after_each_tag_change_and_install_keeps_the_tag(
    engine, tmp_path
):
    command = [sys.executable, "-m", __name__, engine, tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


def describe_stack(account):
    return account.world.client("cloudformation").describe_stacks(StackName=STACK)["Stacks"][0]


def add_outside_tag(account):
    cloudformation, stack = account.world.client("cloudformation"), describe_stack(account)
    change_set = cloudformation.create_change_set(
        StackName=STACK,
        ChangeSetName="cost-allocation",
        UsePreviousTemplate=True,
        Parameters=stack["Parameters"],
        Capabilities=["CAPABILITY_NAMED_IAM"],
        Tags=[*stack["Tags"], {"Key": "cost-centre", "Value": "4200"}],
    )
    cloudformation.execute_change_set(ChangeSetName=change_set["Id"])
    cloudformation.get_waiter("stack_update_complete").wait(
        StackName=STACK, WaiterConfig={"Delay": 1, "MaxAttempts": 600}
    )


def pretend_to_be_newer(account):
    """Make the network stack report a later release."""
    cloudformation, name = account.world.client("cloudformation"), {"StackName": "orders-network"}
    template = json.dumps(cloudformation.get_template(**name)["TemplateBody"])
    cloudformation.update_stack(
        **name,
        TemplateBody=template.replace(f'"{VERSION}"', '"99.0.0"'),
        Parameters=cloudformation.describe_stacks(**name)["Stacks"][0]["Parameters"],
        Capabilities=["CAPABILITY_NAMED_IAM"],
    )


def check_wrong_templates(terminal, account):
    original = terminal.file.read_text()
    terminal.file.write_text(original.replace('name = "prod"\n', ""))
    assert "doesn't set environment.name" in terminal.update_stacks(exit_code=1)
    terminal.file.write_text(original)

    pretend_to_be_newer(account)
    assert "would downgrade it" in terminal.update_stacks(exit_code=1)
    terminal.run(f"{INSTALL} --allow-downgrade")


def wait_for_repair(terminal):
    deadline = time.monotonic() + 120
    while terminal.run_for_json("quorumshift status").get("misrouted"):
        assert time.monotonic() < deadline


def main(engine, folder):
    from awsstage.cloudformation.provision import bootstrap
    from awsstage.core.quotas import RAISED
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("quorumshift init --server etcd")
    terminal.edit_configuration(
        SETTINGS
        | {"deployment.engine": engine, "environment.tags.team": "shop", "environment.name": "prod"}
    )
    with EmptyAccount(terminal, quotas=RAISED) as account:
        account.world.client("ecr").create_repository(
            repositoryName="orders", imageTagMutability="IMMUTABLE"
        )
        account.push_image("v1")
        terminal.run(INSTALL)
        if engine == "codedeploy":  # ECS starts a new service's tasks in green
            terminal.run("quorumshift deploy --yes")

        # Only the stack's event can trigger the repair.
        account.aws.schedules.hold(account.configuration.names.reconciler)
        add_outside_tag(account)
        wait_for_repair(terminal)
        assert terminal.run_for_json(INSTALL)["ending"] == "unchanged"
        terminal.edit_configuration({"environment.tags": {}})
        assert "orders-green is receiving traffic" in terminal.run(INSTALL, 4)
        terminal.run("quorumshift deploy --yes")
        terminal.run(INSTALL)
        tags = {tag["Key"] for tag in describe_stack(account)["Tags"]}
        assert tags == {"service", "environment", "cost-centre"}

        terminal.run("quorumshift deploy --yes")  # back to green
        bootstrap(account.world)
        terminal.update_stacks()
        assert len(describe_stack(account)["Tags"]) == 2
        wait_for_repair(terminal)
        if engine == "codedeploy":
            check_wrong_templates(terminal, account)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
