"""Takes the etcd starter through its whole life with the security that ``init`` writes.

The operator's ``etcdctl`` knows only what ``install`` printed, and an anonymous client keeps trying
to get in. The test runs this module as a program, like ``test_acceptance.py``.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from dataclasses import asdict
from pathlib import Path

import pytest

from awsstage.ecs.tasks import relocation
from quorumshift.config.secure import SecureNames
from tests import etcd_releases
from tests.launcher.secure import Application, anonymous_client
from tests.launcher.test_secure_cluster import take_foreign_snapshot
from tests.service_lifecycle.restoring import (
    list_keys,
    read_credentials,
    wait_for,
    wait_until_whole,
)
from tests.service_lifecycle.terminal import Terminal

ROLLED_BACK = 3
MANUAL = Path(__file__).parents[2] / "docs" / "guides" / "credentials.md"


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize(
    ("minor", "engine"),
    [
        (etcd_releases.CURRENT, "codedeploy"),
        (etcd_releases.CURRENT, "rolling"),
        pytest.param("3.6", "ecs", id="older-3.6-ecs"),
        pytest.param("3.5", "codedeploy", id="older-3.5-codedeploy"),
    ],
)
def test_only_the_application_ever_gets_in_and_no_secret_leaks(minor, engine, tmp_path):
    """Each engine and each minor version runs at least once. Only the launcher depends on etcd's
    version, and it's the same for every engine."""
    subprocess.run(
        [sys.executable, "-m", __name__, engine, tmp_path],
        cwd=etcd_releases.ROOT,
        env=os.environ | {"PATH": etcd_releases.build_path(minor)},
        check=True,
    )


def read_manual_commands(heading):
    return re.search(rf"(?s)### {heading}.*?```sh\n(.*?)```", MANUAL.read_text())[1]


def build_application(account, **options):
    service = account.configuration
    options = {"name": service.peers_name, "port": service.service.port, **options}
    return Application(asdict(read_credentials(account)), **options)


class Operator:
    """Runs the commands that ``install`` printed, with an etcdctl that resolves Cloud Map names."""

    def __init__(self, account, terminal):
        self.account, self.terminal = account, terminal
        self._setup = ""

    def connect(self, command):
        """Run a command that ends by printing how to connect, and follow that."""
        self.terminal.run(f"{command} > installed.txt 2>&1 || (cat installed.txt; false)")
        output = (self.terminal.project / "installed.txt").read_text()
        *setup, first_write = re.search(r"(?ms)^ +secret=.*etcdctl put.*?$", output)[0].splitlines()
        program = self.terminal.project / "etcdctl-in-the-vpc"
        if not program.exists():
            relocation.relocate_go_program(Path(shutil.which("etcdctl")), program)
            (self.terminal.project / relocation.ETC).symlink_to(self.account.ecs.cloud_map.etc)
        alias = f'etcdctl() {{ GODEBUG=netdns=go {program} --command-timeout=30s "$@"; }}'
        self._setup = "\n".join((alias, *setup))
        assert self.run(first_write) == "OK"

    def run(self, command):
        return self.terminal.run(f"{self._setup}\n{command}")

    def run_as_root(self, command):
        login = read_manual_commands("Administer the cluster")
        return self.run(f"{login}\n{command}")

    def expect_greeting(self):
        wait_until_whole(self.account, self.terminal, nodes=3)
        assert self.run("etcdctl get greeting") == "greeting hello"


def roll_back_a_version_that_joins_and_fails_its_clients(operator):
    terminal = operator.terminal
    dockerfile = terminal.project / "Dockerfile"
    original = dockerfile.read_text()
    dockerfile.write_text(f"{original}ENV ETCD_MAX_TXN_OPS=0\n")
    operator.account.push_image("v3")
    dockerfile.write_text(original)
    output = terminal.run("quorumshift deploy --image v3 --yes", ROLLED_BACK)
    assert re.search('failed a client\'s write|check "clients" failed', output)
    operator.expect_greeting()


def rotate_the_login_across_a_rollback(operator):
    """Follow the manual. The deployment's tasks start with the new login."""
    account, terminal = operator.account, operator.terminal
    former = build_application(account)
    terminal.run(read_manual_commands("Change a login"))
    roll_back_a_version_that_joins_and_fails_its_clients(operator)
    for application in (former, build_application(account)):
        wait_for(lambda one=application: any(map(one.can_write, list_addresses(account))))
    assert "etcd accepts the login" in terminal.run("quorumshift doctor --all")

    operator.run_as_root("etcdctl user delete app")
    operator.expect_greeting()
    assert not any(map(former.can_write, list_addresses(account)))


def add_a_user_with_a_prefix(operator):
    billing = Operator(operator.account, operator.terminal)
    billing.connect(read_manual_commands("Add an application").strip())
    assert "permission denied" in billing.run("etcdctl get greeting 2>&1 || true")
    return billing


def lose_the_quorum(operator):
    account, terminal = operator.account, operator.terminal
    for task in list(account.list_tasks())[1:]:
        account.ecs.kill(task)
    wait_for(lambda: terminal.run_for_json("quorumshift status")["quorum"] is False)
    terminal.run("quorumshift recover --confirm orders")
    operator.expect_greeting()


def restore_the_snapshot_of_an_open_cluster(operator, snapshot):
    account, terminal = operator.account, operator.terminal
    s3 = account.world.client("s3")
    latest = terminal.run_for_json("quorumshift recover")["snapshots"][0]["snapshot"]["location"]
    bucket, _, key = latest.removeprefix("s3://").partition("/")
    key = f"{key.partition('/')[0]}/imported.db"
    s3.put_object(Bucket=bucket, Key=key, Body=snapshot)
    location = shlex.quote(f"s3://{bucket}/{key}")
    terminal.run(f"quorumshift recover --snapshot {location} --overwrite --confirm orders")
    wait_until_whole(account, terminal, nodes=3)
    assert (list_keys(account, "precious"), list_keys(account, "greeting")) == ({"precious"}, set())
    assert operator.run("etcdctl put greeting again") == "OK"


def list_addresses(account):
    return [task.address for task in account.ecs.tasks() if task.pid]


def list_secret_values(account):
    """Return every password and key that the two secrets have had."""
    client, names = account.world.client("secretsmanager"), SecureNames(account.configuration)
    values = []
    for name in (names.admin_secret, names.client_secret):
        for version in client.list_secret_version_ids(SecretId=name)["Versions"]:
            response = client.get_secret_value(SecretId=name, VersionId=version["VersionId"])
            secret = json.loads(response["SecretString"])
            values += [secret[key] for key in ("password", "token_key") if key in secret]
            values += [
                line for key in ("ca_key", "key") for line in secret.get(key, "").splitlines()[1:-2]
            ]
    return values


def collect_published_text(account, terminal):
    """Yield each template, log, execution history and report, with a label."""
    stacks, machines = map(account.world.client, ("cloudformation", "stepfunctions"))
    for stack in stacks.describe_stacks()["Stacks"]:
        name = {"StackName": stack["StackName"]}
        yield (
            "stack",
            str((stack, stacks.get_template(**name), stacks.describe_stack_events(**name))),
        )
    for machine in machines.list_state_machines()["stateMachines"]:
        listed = machines.list_executions(stateMachineArn=machine["stateMachineArn"])
        for execution in listed["executions"]:
            pages = machines.get_paginator("get_execution_history")
            yield "history", str(list(pages.paginate(executionArn=execution["executionArn"])))
            if machine["name"] == "orders-deploy" and execution["status"] != "RUNNING":
                terminal.run(f"quorumshift report {shlex.quote(execution['name'])} -o report.html")
                yield "report", (terminal.project / "report.html").read_text()
    for log in account.world.directory.rglob("*.log"):
        yield "log", log.read_text(errors="replace")
    yield "output", (terminal.project / "installed.txt").read_text()
    yield "output", terminal.run("quorumshift status; quorumshift doctor --output json || true")


def check_for_leaks(account, terminal):
    values, texts = list_secret_values(account), list(collect_published_text(account, terminal))
    assert len(values) >= 5
    assert {label for label, _ in texts} == {"stack", "history", "report", "log", "output"}
    assert not {label for label, text in texts if any(value in text for value in values)}


def main(engine, folder):
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    snapshot = take_foreign_snapshot(folder / "open", os.environ["PATH"], has_users=False)
    terminal = Terminal(folder)
    terminal.install_quorumshift()
    if engine == "rolling":
        terminal.run("quorumshift init --server etcd --engine rolling")
        terminal.edit_configuration({"environment.name": "dev", "deployment.node_bake_seconds": 1})
    else:
        terminal.run("quorumshift init --server etcd")
        settings = {"deployment.engine": engine, "deployment.termination_wait_minutes": 5}
        terminal.edit_configuration(SETTINGS | settings)
    with EmptyAccount(terminal) as account:
        ecr = account.world.client("ecr")
        ecr.create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        for tag in ("v1", "v2"):
            account.push_image(tag)
        operator = Operator(account, terminal)
        operator.connect("quorumshift install --yes")
        application = build_application(account, name="")
        port = account.configuration.service.port
        with anonymous_client(
            application, lambda: list_addresses(account), port, pause_seconds=0.2
        ):
            terminal.run("quorumshift doctor")
            terminal.run("quorumshift deploy --image v2 --yes")
            terminal.run("quorumshift rollback --yes")
            operator.expect_greeting()
            rotate_the_login_across_a_rollback(operator)
            billing = add_a_user_with_a_prefix(operator)
            lose_the_quorum(operator)
            restore_the_snapshot_of_an_open_cluster(operator, snapshot)
            assert billing.run("etcdctl put billing/after restore") == "OK"
        check_for_leaks(account, terminal)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
