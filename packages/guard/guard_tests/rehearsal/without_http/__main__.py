"""Guards a server that has no HTTP API, following the output of ``init`` and ``doctor``.

python -m guard_tests.rehearsal.without_http SERVER FOLDER
"""

import contextlib
import itertools
import json
import os
import re
import subprocess
import sys
import threading
from pathlib import Path

from awsstage.cloudmap import hosts
from awsstage.core.processes import die_with_parent
from awsstage.core.quick import import_moto
from awsstage.ecr.images import registry
from awsstage.stage import Stage
from awsstage.testing.isolation import NO_ACCOUNT
from guard_tests.rehearsal.without_http.servers import INSTALLED, PASSWORD, SERVERS
from quorumshift_rehearsal.rolling.services import NodeServices, create_network
from quorumshift_rehearsal.waiting import wait_for

NODES = ("db-1", "db-2", "db-3")
SPEED, SECONDS = 3, 600
SHORTER_WAITS = {
    "[deployment]\n": "[deployment]\nnode_bake_seconds = 5\nnode_minutes = 3\n",
    "stabilisation_seconds = 30": "stabilisation_seconds = 10",
}
"""The only changes to the draft."""


class Team:
    """Runs a three-node cluster and the CLI. ``pasted`` maps each service to the check containers
    copied from ``doctor``'s output."""

    def __init__(self, stage, folder, server):
        self.stage, self.folder, self.server = stage, folder, server
        self.ecs, self.pasted = stage.client("ecs"), {}
        stage.ecs.stage_variables = False
        network = create_network(stage.world)
        self.services = NodeServices(stage.world, network, "main", NODES, "internal", server=server)
        self.volume = self.services.create_volume()
        self.secret = self._create_secret()
        self.ecs.create_cluster(clusterName="main")
        image = self.push(server.versions[0], "first")
        for name, arn in self.services.create_registries().items():
            stage.client("logs").create_log_group(logGroupName=f"/ecs/main/{name}")
            revision = self._register(name, image)
            self.ecs.create_service(taskDefinition=revision, **self.services.service(name, arn))
        os.environ[hosts.HOSTS_VARIABLE] = str(stage.ecs.cloud_map.hosts)
        hosts.install_resolver()
        server.connect(self.services.hosts, self.wait)
        self.wait(self._is_steady, "the first deployments")

    def _create_secret(self):
        response = self.stage.client("secretsmanager").create_secret(
            Name="db", SecretString=PASSWORD
        )
        statement = {"Effect": "Allow", "Action": "secretsmanager:GetSecretValue", "Resource": "*"}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        iam = self.stage.client("iam")
        iam.put_role_policy(RoleName="execution", PolicyName="secret", PolicyDocument=policy)
        return response["ARN"]

    def _is_steady(self):
        services = self.ecs.describe_services(cluster="main", services=NODES)["services"]
        return {
            deployment["rolloutState"]
            for service in services
            for deployment in service["deployments"]
        } == {"COMPLETED"}

    def wait(self, condition, what):
        def answered():
            with contextlib.suppress(self.server.errors):
                return condition()

        wait_for(self.stage.world, answered, what, SECONDS)

    def push(self, version, build, **variables):
        server, tag = self.server, f"{version}-{build}"
        path = f"{INSTALLED}/{server.package}-{version}/bin:{INSTALLED}/bin:{os.environ['PATH']}"
        variables |= {"PATH": path, "BUILD": build, **server.image_variables(self.folder)}
        program = [sys.executable, "-c", server.entrypoint, server.name]
        self.stage.push_program(server.repository, tag, program, variables)
        return f"{registry()}/{server.repository}:{tag}"

    def _register(self, name, image):
        definition = self.services.definition(name, image, self.volume) | {"memory": "2048"}
        containers = definition["containerDefinitions"]
        secret = {"name": self.server.password_variable, "valueFrom": self.secret}
        containers[0] |= {"secrets": [secret], "stopTimeout": 120}
        containers += self.pasted.get(name, ())
        response = self.ecs.register_task_definition(**definition)
        return response["taskDefinition"]["taskDefinitionArn"]

    def run(self, code, *words):
        process = subprocess.run(
            [Path(sys.executable).with_name("quorumshift"), *words],
            cwd=self.folder,
            env={**os.environ, **NO_ACCOUNT, **self.stage.variables},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        print(f"$ quorumshift {words[0]}\n{process.stdout}", flush=True)
        assert process.returncode == code
        assert PASSWORD not in process.stdout
        return process.stdout

    def deploy(self, code, image):
        """Update all services at once. Returns how many of the tasks from before are left."""
        before = self.tasks()
        for name in NODES:
            self._register(name, image)
        update = "update_service(cluster='main', service=name, taskDefinition=name)"
        tool = f"import boto3\nfor name in {NODES}: boto3.client('ecs').{update}"
        self.run(code, "wait", "--", sys.executable, "-c", tool)
        return len(before & self.tasks())

    def tasks(self):
        return {task for task in self.stage.ecs.tasks() if task.pid}


class Writer(threading.Thread):
    """Writes continuously. ``leaders`` maps each acknowledged write to the leader at the time, and
    ``fewest`` is the lowest number of running tasks seen."""

    def __init__(self, team):
        super().__init__(daemon=True)
        self.team, self.leaders, self.fewest = team, {}, len(NODES)
        self._numbers, self._over, self._checked = itertools.count(), threading.Event(), 0

    def run(self):
        while not self._over.wait(0.2):
            self.fewest = min(self.fewest, len(self.team.tasks()))
            with contextlib.suppress(self.team.server.errors):
                if leader := self.team.server.write(number := next(self._numbers)):
                    self.leaders[number] = leader

    def failovers(self):
        """Check that writes continue and none is lost. Return the number of failovers since the
        last call."""
        count = len(self.leaders)
        self.team.wait(lambda: len(self.leaders) > count + 5, "more writes")
        acknowledged = dict(self.leaders)
        lost = acknowledged.keys() - self.team.server.stored()
        leaders = [*acknowledged.values()][self._checked :]
        self._checked = len(acknowledged) - 1
        changes = sum(old != new for old, new in itertools.pairwise(leaders))
        print(f"RESULT {len(leaders)} writes, {len(lost)} lost, {changes} failovers", flush=True)
        assert (lost, self.fewest) == (set(), 2)
        return changes

    def stop(self):
        self._over.set()
        self.join()


def run_scenario(team):
    server, file = team.server, team.folder / "quorumshift.toml"
    old, new = server.versions
    (writer := Writer(team)).start()
    options = ("--from-service", f"main/{','.join(NODES)}", "--email", "on-call@example.com")
    assert "to do" not in team.run(0, "init", *options)
    for line, instead in SHORTER_WAITS.items():
        file.write_text(file.read_text().replace(line, instead, 1))
    blocks = r"SKIP containers \((.*?)\).*?in containerDefinitions:\n((?: +\{[^\n]*\n)+)"
    for name, lines in re.findall(blocks, team.run(4, "doctor"), re.S):
        team.pasted[name] = json.loads(f"[{lines}]")
    assert "Fix them once the guard is installed" in team.run(0, "install", "--yes")

    assert team.deploy(0, f"{registry()}/{server.repository}:{old}-first") == 0
    writer.failovers()
    assert "containerDefinitions" not in team.run(0, "doctor")

    assert team.deploy(0, team.push(new, "good")) == 0
    assert writer.failovers() == 1

    assert team.deploy(3, team.push(new, "bad", WRONG_SECRET="mistyped")) == 2
    assert writer.failovers() == 0
    writer.stop()
    team.run(0, "verify")
    messages = [event.data["message"] for event in team.stage.events("notification")]
    assert [message for message in messages if "quorumshift unlock" in message] == []


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    folder = Path(sys.argv[2])
    (folder / "stage").mkdir(parents=True)
    with Stage(folder / "stage", SPEED) as stage:
        run_scenario(Team(stage, folder, SERVERS[sys.argv[1]]()))
