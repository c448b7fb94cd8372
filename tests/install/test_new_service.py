"""Tests what a first blue/green ``install`` requires and prints, and how ``uninstall`` treats the
client security group. ``miniature.refuse`` checks that a command exits with 4 and changes nothing.
"""

import json
from types import SimpleNamespace

import pytest

from awsstage.testing.service import engine
from quorumshift import starter
from quorumshift.cli.commands.install.new_service import describe_access
from quorumshift.config import load
from quorumshift.doctor.checks import Check, CheckState, Group
from quorumshift.install.connecting import describe_connection
from tests.install.miniature import build_resource, build_ssm_parameter, miniature

__all__ = ["engine", "miniature"]

INSTALL = "install --yes"
NO_RECIPIENT = {"environment.name": "prod", "notifications.email": ""}


def test_production_needs_a_recipient_for_its_first_installation_only(miniature):
    miniature.edit(NO_RECIPIENT)
    assert "No one would be alerted" in miniature.refuse(INSTALL)
    miniature.run(f"{INSTALL} --skip-check subscriptions")
    miniature.resources["network"]["New"] = build_ssm_parameter("new")
    miniature.run(INSTALL)


@pytest.mark.parametrize("key", ["email", "slack_secret"])
def test_an_address_or_a_webhook_is_a_recipient(miniature, key):
    miniature.edit(NO_RECIPIENT | {f"notifications.{key}": "on-call@example.com"})
    miniature.refuse("install --dry-run", 0)


@pytest.mark.parametrize(("state", "exit_code"), [(CheckState.OK, 0), (CheckState.SKIP, 4)])
def test_an_existing_topic_counts_only_if_it_has_a_known_subscriber(miniature, state, exit_code):
    miniature.edit(NO_RECIPIENT)
    miniature.doctor_groups = (Group("notifications", (Check("subscriptions", state, ""),)),)
    miniature.refuse("install --dry-run", exit_code)


def remove_format(file):
    """Make the file as old as those whose load balancer is public by default."""
    file.write_text(file.read_text().replace("format = 4\n", ""))


def test_a_file_without_a_format_cannot_create_a_public_service(miniature):
    remove_format(miniature.file)
    assert "Anyone on the internet could connect" in miniature.refuse(INSTALL)


def test_a_file_without_a_format_can_update_a_public_service(miniature):
    remove_format(miniature.file)
    public_by_default = miniature.file.read_text()
    miniature.edit({"load_balancer.internal": False})  # creating it takes an explicit choice
    miniature.run(INSTALL)

    miniature.file.write_text(public_by_default)
    miniature.resources["network"]["New"] = build_ssm_parameter("new")
    miniature.run(INSTALL)


def test_the_client_group_is_printed_and_cannot_be_deleted_while_a_client_has_it(miniature):
    subnet, ec2 = miniature.stage.subnets()[0], miniature.client("ec2")
    miniature.resources["network"]["Clients"] = build_resource(
        "EC2::SecurityGroup", GroupDescription="clients", VpcId=subnet["VpcId"]
    )
    miniature.outputs["network"]["ClientSecurityGroup"] = {
        "Value": {"Fn::GetAtt": ["Clients", "GroupId"]}
    }
    miniature.run(f"{INSTALL} --output json")
    group = json.loads(miniature.stdout)["clientSecurityGroup"]
    assert f"Attach the security group {group} to each client." in miniature.run(INSTALL)

    client = ec2.create_network_interface(SubnetId=subnet["SubnetId"], Groups=[group])
    interface = client["NetworkInterface"]["NetworkInterfaceId"]
    uninstall = f"uninstall --yes --delete-service {miniature.name}"
    assert f"is still attached to {interface}" in miniature.refuse(uninstall)
    ec2.delete_network_interface(NetworkInterfaceId=interface)
    miniature.run(uninstall)


def test_a_secure_service_ends_with_commands_that_can_be_pasted(tmp_path):
    file = tmp_path / "quorumshift.toml"
    file.write_bytes(starter.build_files("etcd", "orders")[starter.CONFIGURATION])
    account = SimpleNamespace(command=lambda *words: " ".join(("aws", *words)))
    service = SimpleNamespace(configuration=load(file), account=account)
    lines = describe_access(service, "sg-0123abcd")
    commands = describe_connection(service.configuration, account)[1:]
    assert lines[0] == "clients  Attach the security group sg-0123abcd to each client."
    assert lines[1].startswith("connect  The secret ")
    assert lines[-len(commands) :] == commands
