"""A new user's etcd is backed up, and they can get out of trouble by following its alerts.

The test runs this module as a program, like ``test_acceptance.py``.
"""

import base64
import contextlib
import json
import re
import subprocess
import sys
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from quorumshift import registry
from quorumshift.wiring.backups import BackupWiring
from tests.service_lifecycle.restoring import call_etcd, list_keys
from tests.service_lifecycle.terminal import Terminal
from tests.service_lifecycle.test_outages import lose_every_task, wait_until

MINUTES, MINUTE = 123, timedelta(minutes=1)
QUOTA, LARGE_VALUE = 8_000_000, "x" * 100_000


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("engine", ["codedeploy", "rolling"])
@pytest.mark.parametrize("trouble", ["total-loss", "low-space"])
def test_following_the_alert_saves_the_starters_data(trouble, engine, tmp_path):
    command = [sys.executable, "-m", __name__, trouble, engine, tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


def encode(text):
    return base64.b64encode(text.encode()).decode()


def age_by_a_minute(objects, key):
    """Change a moto object's upload time, and the time at the end of a snapshot's key."""
    versions = objects.getlist(key)
    del objects[key]
    if key.endswith("Z.db"):
        folder, _, file = key.rpartition("/")
        saved_at = datetime.fromisoformat(file.removesuffix(".db")) - MINUTE
        key = f"{folder}/{saved_at:%Y%m%dT%H%M%SZ}.db"
    for version in versions:
        version.name = key
        version.last_modified -= MINUTE
    objects.setlist(key, versions)


class Service:
    """The installed service, its client and the operator's mailbox."""

    def __init__(self, account):
        self.account, self.names = account, account.configuration.names
        self._client = account.world.client
        self._queue = self._client("sqs").create_queue(QueueName="mailbox")["QueueUrl"]
        (topic,) = self._client("sns").list_topics()["Topics"]
        endpoint = topic["TopicArn"].replace(":sns:", ":sqs:").rpartition(":")[0] + ":mailbox"
        self._client("sns").subscribe(**topic, Protocol="sqs", Endpoint=endpoint)

    def put(self, key, value="v"):
        def try_put():
            with contextlib.suppress(OSError):
                return call_etcd(self.account, "put", key, value=encode(value))

        wait_until(try_put, key)

    def fire(self, name):
        """Do what a schedule does, and wait for its function."""
        target = self._client("scheduler").get_schedule(Name=name)["Target"]
        client = self._client("lambda")

        def invoke():
            # A schedule's invocation is asynchronous, so Lambda would queue a throttled one.
            with contextlib.suppress(client.exceptions.TooManyRequestsException):
                reply = client.invoke(FunctionName=target["Arn"], Payload=target["Input"])
                assert "FunctionError" not in reply, reply["Payload"].read()
                return True

        wait_until(invoke, "the function's turn")

    def wait_for_alert(self, pattern):
        """Run the periodic reconciler until a message matches, and return the match."""
        matches = []

        def has_arrived():
            self.fire(self.names.reconciler)
            mail = self._client("sqs").receive_message(QueueUrl=self._queue, MaxNumberOfMessages=10)
            for message in mail.get("Messages", ()):
                text = json.loads(message["Body"])["Message"]
                print(text)
                matches.append(re.search(pattern, " ".join(text.split())))
            return any(matches)

        wait_until(has_arrived, "the alert")
        return next(filter(None, matches))

    def pass_a_minute(self):
        """Lambda's clock is the real one, so make the snapshots and their record a minute older."""
        from moto.s3.models import s3_backends

        from awsstage.core.world import ACCOUNT

        for name, bucket in s3_backends[ACCOUNT]["global"].buckets.items():
            for key in sorted(bucket.keys) if "snapshot" in name else ():
                age_by_a_minute(bucket.keys, key)
        record = self._open_backup_record()
        last = record.read()
        times = ("at", "current_at", "retry_at")
        record.write(replace(last, **{name: getattr(last, name) - 60 for name in times}))

    def _open_backup_record(self):
        from quorumshift.config.settings import Settings
        from quorumshift.wiring import Wiring

        configuration = self.account.configuration
        unused = ("deploy", "handover", "topic", "repository", "listener", "test_url")
        settings = Settings.of(configuration, **dict.fromkeys(unused, ""))
        app = Wiring(settings, lambda name, *_: self._client(name))
        if configuration.is_blue_green:
            return app.job(BackupWiring).backup_log
        return app.storage.named(registry.guard_module("model.journals").Journal.BACKUP)


def survive_a_total_loss(service, terminal):
    (first,) = terminal.run_for_json("quorumshift snapshot")
    assert first["occasion"] == "install"
    schedule = service.account.world.client("scheduler").get_schedule(Name=service.names.backup)
    assert schedule["ScheduleExpression"] == "rate(1 minute)"
    for minute in range(MINUTES):
        service.put(f"order/{minute}")
        service.fire(service.names.backup)
        service.pass_a_minute()
    status = terminal.run_for_json("quorumshift status")["snapshots"]
    assert (status["ageSeconds"] < 7 * 60, status["failure"]) == (True, "")
    assert 12 <= len(terminal.run_for_json("quorumshift snapshot")) <= 18

    lose_every_task(service.account)
    wait_until(lambda: len(service.account.list_tasks()) == 3, "new tasks")
    command = service.wait_for_alert("`(quorumshift recover[^`]*)`")[1]
    terminal.run(f"{command} --confirm orders")
    assert list_keys(service.account, "order/") >= {f"order/{n}" for n in range(MINUTES - 5)}
    assert "--allow-degraded" not in terminal.run("quorumshift status")

    service.fire(service.names.backup)
    listed = terminal.run_for_json("quorumshift snapshot")
    assert [entry["precedesLoss"] for entry in listed[:2]] == [False, True]
    assert "/manual/" in terminal.run("quorumshift snapshot --save --name orders")


def raise_the_quota_in_time(service, terminal):
    def write(numbers):
        for number in numbers:
            service.put(f"large/{number}", LARGE_VALUE)

    service.fire(service.names.reconciler)
    assert "warnings" not in terminal.run_for_json("quorumshift status")
    write(range(62))
    advice = r'set (ETCD_\w+) = "(\d+)" under \[service.environment\], and run `([^`]+)`'
    variable, value, command = service.wait_for_alert(advice).groups()
    assert terminal.run_for_json("quorumshift status")["nextCommand"] == command

    terminal.edit_configuration({f"service.environment.{variable}": value})
    terminal.run(f"{command} --yes")
    write(range(62, 90))  # more than the old quota
    assert len(list_keys(service.account, "large/")) == 90
    assert "warnings" not in terminal.run_for_json("quorumshift status")


def main(trouble, engine, folder):
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run(f"quorumshift init --server etcd --engine {engine}")
    settings = {"notifications.email": "on-call@example.com"}
    if trouble == "low-space":
        settings |= {"deployment.node_bake_seconds": 0} if engine == "rolling" else SETTINGS
        settings["service.environment.ETCD_QUOTA_BACKEND_BYTES"] = str(QUOTA)
    terminal.edit_configuration(settings)
    with EmptyAccount(terminal) as account:
        account.aws.schedules.hold(account.configuration.names.backup)  # the test fires it
        ecr = account.world.client("ecr")
        ecr.create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        account.push_image("v1")
        terminal.run("quorumshift install --yes")
        scenario = survive_a_total_loss if trouble == "total-loss" else raise_the_quota_in_time
        scenario(Service(account), terminal)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], Path(sys.argv[3]))
