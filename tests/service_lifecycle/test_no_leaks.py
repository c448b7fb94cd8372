"""Follows a marked password, which is in a secret and in every task's log, through a bad week.

The test runs this module as a program, like ``test_acceptance.py``.
"""

import contextlib
import re
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest

from awsstage.core.world import ACCOUNT, REGION
from tests.service_lifecycle.restoring import wait_for, wait_until_whole
from tests.service_lifecycle.terminal import Terminal
from tests.service_lifecycle.test_secure_default import collect_published_text, list_secret_values

MARK = "marked-password"
BROKEN = 1
MIGRATION = {
    "name": "migrate",
    "when": "pre-deploy",
    "command": ["/bin/sh", "-c", "echo $DB; exit 7"],
}


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_a_password_in_a_tasks_log_reaches_only_the_logs_command(tmp_path):
    command = [sys.executable, "-m", __name__, tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


@contextlib.contextmanager
def marking_every_log(account):
    """Keep the password among the last lines of each node's log."""
    logs, done = account.world.client("logs"), threading.Event()
    group = {"logGroupName": "/ecs/orders"}

    def mark():
        while not done.wait(1):
            with contextlib.suppress(logs.exceptions.ResourceNotFoundException):
                for stream in logs.describe_log_streams(**group)["logStreams"]:
                    name = stream["logStreamName"]
                    events = [{"timestamp": int(time.time() * 1000), "message": f"{MARK} ✓"}]
                    if not name.startswith("pre-deploy"):
                        logs.put_log_events(**group, logStreamName=name, logEvents=events)

    thread = threading.Thread(target=mark)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def subscribe(account):
    """Return a function that returns every notification from now on."""
    sqs = account.world.client("sqs")
    queue = sqs.create_queue(QueueName="mailbox")["QueueUrl"]
    account.world.client("sns").subscribe(
        TopicArn=f"arn:aws:sns:{REGION}:{ACCOUNT}:{account.configuration.names.topic}",
        Protocol="sqs",
        Endpoint=f"arn:aws:sqs:{REGION}:{ACCOUNT}:mailbox",
    )

    def receive():
        return sqs.receive_message(QueueUrl=queue, MaxNumberOfMessages=10).get("Messages", [])

    return lambda: [message["Body"] for batch in iter(receive, []) for message in batch]


def run_job(account, terminal, run_id, **inputs):
    from tests.rehearsal.action.action_runner import Runner

    machine = f"arn:aws:states:{REGION}:{ACCOUNT}:stateMachine:orders-deploy"
    runner = Runner(terminal.project, account.world, run_id=run_id, every_seconds=5)
    assert runner.start(machine, **inputs).wait(1200) != 0
    return runner.told


def main(folder):
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("quorumshift init --server etcd --email on-call@example.com")
    terminal.edit_configuration(SETTINGS | {"service.secrets.DB": "database"})
    with EmptyAccount(terminal) as account, marking_every_log(account):
        world, published = account.world, []
        world.client("ecr").create_repository(
            repositoryName="orders", imageTagMutability="IMMUTABLE"
        )
        account.program.push(world, "orders", "v1", "1", "exit")
        published.append(terminal.run("quorumshift install --yes", BROKEN))
        assert MARK in terminal.run(re.search("`(aws logs .*?)`", published[0])[1])

        account.push_image("v2")
        terminal.edit_configuration({"service.image_tag": "v2", "checks": [MIGRATION]})
        published.append(terminal.run("quorumshift install --yes"))
        (terminal.project / "installed.txt").write_text(published[-1])
        secrets = world.client("secretsmanager")
        secrets.put_secret_value(SecretId="orders/database", SecretString=MARK)
        read_mailbox = subscribe(account)
        account.push_image("v3")
        published.append(run_job(account, terminal, "1", image="v3"))
        assert "exited with code 7" in published[-1]
        assert MARK in terminal.run(
            re.search(r"quorumshift logs --execution \S+", published[-1])[0]
        )

        account.program.push(world, "orders", "v4", "4", "exit")
        terminal.edit_configuration({"checks": []})
        published.append(terminal.run("quorumshift install --yes"))
        published.append(run_job(account, terminal, "2", image="v4"))
        assert MARK in terminal.run("quorumshift logs --execution")
        escaped = terminal.run("PYTHONIOENCODING=cp1252 quorumshift logs")
        assert rf"{MARK} \u2713" in escaped  # which that encoding lacks
        terminal.run("quorumshift report --share -o shared.html")
        published.append((terminal.project / "shared.html").read_text())

        terminal.run("quorumshift snapshot --save")
        for task in account.list_tasks():
            account.ecs.kill(task)
        wait_for(lambda: len(account.list_tasks()) == 3)
        published.append(terminal.run("quorumshift status; quorumshift doctor || true"))
        published.append(terminal.run("quorumshift recover --confirm orders"))
        wait_until_whole(account, terminal, nodes=3)

        notifications = read_mailbox()
        assert any("exited with code 7" in text for text in notifications)
        others = (
            text for label, text in collect_published_text(account, terminal) if label != "log"
        )
        passwords = [MARK, *list_secret_values(account)]
        for text in (*published, *notifications, *others):
            assert not any(password in text for password in passwords), text[:2000]


if __name__ == "__main__":
    main(Path(sys.argv[1]))
