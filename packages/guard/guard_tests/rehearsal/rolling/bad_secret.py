"""A scenario in which AWS retires every task of a real etcd cluster while its secret is invalid.

The guard must hold after one node, and replace them all once the team fixes the secret. Run
``python -m guard_tests.rehearsal.rolling.bad_secret SHAPE``. A failure ends with a traceback.
"""

import json
import re
import sys
from dataclasses import fields
from pathlib import Path

from awsstage.core.processes import die_with_parent
from awsstage.core.quick import import_moto
from awsstage.ecs.engine import MAINTENANCE
from quorumshift_rehearsal import ROLLING
from quorumshift_rehearsal.between_deployments.triggers import WEEK_SECONDS
from quorumshift_rehearsal.deploying.execution import list_active_executions
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.result import Outcome
from quorumshift_rehearsal.rolling.deploying import ExternalDeployment
from quorumshift_rehearsal.rolling.late_failure import CRASH, LateFailure
from quorumshift_rehearsal.rolling.services import NodeServices
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import ETCD
from quorumshift_rehearsal.views.live import live_view
from quorumshift_rehearsal.waiting import wait_for

SECRET, VARIABLE = "team/licence", "LICENCE"
GOOD, BAD = "valid", "revoked"
SPEED = 20
"""So the bake takes 15 s, and a server with the bad secret crashes 3 s after it has its vote."""
SECONDS = 400
OUTCOME_TITLES = ("held", "deployed", "deployed in part", "rolled back", "failed")


class OptionsWithSecret(Options):
    @property
    def overrides(self):
        ours = {} if self.per_node else {"adopt.secrets": {VARIABLE: f"{SECRET}#key"}}
        return super().overrides | ours


class ServicesWithSecret(NodeServices):
    def definition(self, name, image, volume):
        definition = super().definition(name, image, volume)
        arn = self.world.client("secretsmanager").describe_secret(SecretId=SECRET)["ARN"]
        secret = {"name": VARIABLE, "valueFrom": f"{arn}:key::"}
        definition["containerDefinitions"][0]["secrets"] = [secret]
        return definition


class RehearsalWithSecret(Rehearsal):
    """A rehearsal in which ECS gives each task the secret's value when the task starts."""

    def _provision(self, folder):
        self._create_secret()
        super()._provision(folder)

    def install(self, services, image):
        self._create_secret()
        grant = {"Effect": "Allow", "Action": "secretsmanager:GetSecretValue", "Resource": "*"}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [grant]})
        iam = self.world.client("iam")
        iam.put_role_policy(RoleName="execution", PolicyName="secret", PolicyDocument=policy)
        values = (getattr(services, field.name) for field in fields(services))
        super().install(ServicesWithSecret(*values), image)

    def _create_secret(self):
        secrets = self.world.client("secretsmanager")
        secrets.create_secret(Name=SECRET, SecretString=json.dumps({"key": GOOD}))

    def set_secret(self, value):
        self.world.events.say("fault", f"the secret is now {value}")
        secrets = self.world.client("secretsmanager")
        secrets.put_secret_value(SecretId=SECRET, SecretString=json.dumps({"key": value}))

    def tasks(self):
        return {task for task in self.ecs.tasks() if task.wanted}

    def messages(self):
        """The title and the text of each message, but not of CloudWatch's alarms. A subject is
        ``guard: title: node (error) [environment]``."""
        return [
            (subject[1].strip(), " ".join(event.data["message"].split()))
            for event in self.world.events.all("notification")
            if '"AlarmName"' not in event.data["message"]
            if (subject := re.match(r"\w+: ([^:(\[]+)", event.text))
        ]


def has_secret(task, value):
    """Whether the task's process has started with this value."""
    try:
        variables = Path(f"/proc/{task.pid}/environ").read_bytes().split(b"\0")
    except FileNotFoundError, ProcessLookupError:  # it has just ended
        return False
    return f"{VARIABLE}={value}".encode() in variables


class BadSecret(LateFailure):
    """Kills the servers that have the bad secret, because etcd has no secret that it uses only
    after startup."""

    def is_bad(self, task):
        return has_secret(task, BAD)


class ForcedDeployment(ExternalDeployment):
    """Forces a deployment of each service, and changes nothing."""

    def update(self):
        configuration = self._now.configuration
        for service in configuration.ecs_services:
            self._now.world.client("ecs").update_service(
                cluster=configuration.names.cluster, service=service, forceNewDeployment=True
            )


def retire_with_a_bad_secret(team, old):
    team.set_secret(BAD)
    for task in old:
        team.ecs.retire(task.arn, WEEK_SECONDS)

    def has_ended():
        is_reported = any(title in OUTCOME_TITLES for title, _ in team.messages())
        return is_reported and not list_active_executions(
            team.world, team.configuration.names.deploy
        )

    wait_for(team.world, has_ended, "the end of the replacement", SECONDS)
    wait_for_a_periodic_run(team)
    assert [task.protected for task in old & team.tasks()] == [True] * 2
    messages = team.messages()
    ends = [
        (title, text)
        for title, text in messages
        if title in ("started", "stopping", *OUTCOME_TITLES)
    ]
    assert [title for title, _ in ends] == ["started", "stopping", "held"], messages
    assert "secrets, files, volumes and network" in dict(ends)["held"]
    assert "the hold has ended" not in dict(messages), messages
    assert not re.search("roll(ed|ing) back", str(messages), re.IGNORECASE), messages


def wait_for_a_periodic_run(team):
    """Give the periodic reconciler a full period in which it could release the next node."""

    def count():
        events = team.world.events.all("schedule")
        return sum(team.configuration.names.reconciler in event.text for event in events)

    before = count()
    wait_for(team.world, lambda: count() >= before + 2, "the periodic reconciler", SECONDS)


def fix_secret_and_deploy(team, old):
    """Follow the notification's advice. The guard would retry automatically only after a day of
    real time."""
    team.set_secret(GOOD)
    deploying = ForcedDeployment(team.running)
    deploying.start()
    wait_for(team.world, deploying.ended, "the forced deployment", SECONDS)
    assert deploying.outcome()[0] is Outcome.DEPLOYED, team.messages()[-1]
    wait_for(team.world, team.is_guarded, "a lock for each voter", SECONDS)
    assert not old & team.tasks()
    assert MAINTENANCE not in {task.stopped_reason for task in old}, "AWS came first"
    assert [has_secret(task, GOOD) for task in team.tasks()] == [True] * 3
    assert [title for title, _ in team.messages() if title in OUTCOME_TITLES] == [
        "held",
        "deployed",
    ]
    first_start = min(task.times["startedAt"] for task in team.tasks())
    second_stop = sorted(task.times["stoppingAt"] for task in old)[1]
    baked = (second_stop - first_start).total_seconds()
    assert baked >= team.configuration.deployment.node_bake_seconds


def run_scenario(shape):
    options = OptionsWithSecret(3, 20, 50, SPEED, None, ETCD.file(), engine=ROLLING, shape=shape)
    with RehearsalWithSecret(options) as team, live_view(team, sys.stderr):
        team.bring_up()
        old = team.tasks()
        failure = BadSecret(team.world, team.ecs, team.observer, CRASH)
        with failure.in_effect():
            announced = team.world.events.now()
            retire_with_a_bad_secret(team, old)
            assert failure.count
            fixed = team.world.events.now()
            fix_secret_and_deploy(team, old)
        replaced = team.world.events.now()
        print(f"mended after {fixed - announced:.0f} s, all replaced in {replaced - fixed:.0f} s")

        load, observed = team.load.finish(quorum=True), team.observer.finish()
        print(f"{load.acknowledged} writes, {load.lost} lost; {load.failed} requests failed")
        assert load.acknowledged > 100
        assert (load.lost, load.unreadable, observed.quorum_lost_seconds) == (0, 0, 0)


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    run_scenario(*sys.argv[1:])
