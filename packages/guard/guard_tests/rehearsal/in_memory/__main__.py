"""Guards a server with the preset that ``init`` writes, then deploys a good and a bad version.

python -m guard_tests.rehearsal.in_memory SERVER FOLDER
"""

import contextlib
import os
import re
import subprocess
import sys
import time
from http.client import HTTPException
from pathlib import Path

from awsstage.core.processes import die_with_parent
from awsstage.core.quick import import_moto
from awsstage.ecr.images import registry
from awsstage.stage import Stage
from awsstage.testing.isolation import NO_ACCOUNT
from guard_tests.rehearsal.in_memory.servers import SERVERS
from quorumshift_rehearsal.rolling.services import NodeServices, create_network
from quorumshift_rehearsal.stock.base import OWN_ADDRESS

SIZE = 3
SPEED = 3
STARTUP_SECONDS = 900
DEPLOYED, ROLLED_BACK = 0, 3


class Service:
    """The ECS service ``main/app``, which runs all the nodes."""

    def __init__(self, stage, folder, server):
        self.stage, self.folder, self.server = stage, folder, server
        self.ecs = stage.client("ecs")
        stage.ecs.stage_variables = False
        network = create_network(stage.world)
        self.layout = NodeServices(
            stage.world, network, "main", ["app"], "internal", server=server, nodes_per_service=SIZE
        )

    def create(self, revision):
        self.ecs.create_cluster(clusterName="main")
        self.stage.client("logs").create_log_group(logGroupName="/ecs/main/app")
        arguments = self.layout.service("app", self.layout.create_registries()["app"])
        minimum, maximum = self.server.percentages
        arguments["deploymentConfiguration"].update(
            minimumHealthyPercent=minimum, maximumPercent=maximum
        )
        self.ecs.create_service(taskDefinition=revision, **arguments)
        deadline = time.monotonic() + STARTUP_SECONDS
        while not self.is_one_cluster():
            assert time.monotonic() < deadline, "the first tasks did not form a cluster"
            time.sleep(3)

    def register(self, version, build, overrides=()):
        """Push an image, and return a revision that runs it."""
        server, tag = self.server, f"{version}-{build}"
        variables = {"PATH": os.environ["PATH"], "BUILD": build, **server.image_variables(version)}
        program = [sys.executable, "-c", OWN_ADDRESS + server.entrypoint]
        self.stage.push_program(server.name, tag, program, variables | dict(overrides))
        definition = self.layout.definition("app", f"{registry()}/{server.name}:{tag}", "")
        definition["containerDefinitions"][0]["stopTimeout"] = 120
        registered = self.ecs.register_task_definition(**definition | {"memory": "2048"})
        return registered["taskDefinition"]["taskDefinitionArn"]

    def list_addresses(self):
        return {task.address for task in self.stage.ecs.tasks() if task.pid}

    def is_one_cluster(self):
        try:
            return [*map(self.server.count_members, self.list_addresses())] == [SIZE] * SIZE
        except OSError, HTTPException:
            return False

    def run(self, *arguments, exit_code=0):
        command = [Path(sys.executable).with_name("quorumshift"), *arguments]
        variables = {**os.environ, **NO_ACCOUNT, **self.stage.variables}
        assert subprocess.call(command, cwd=self.folder, env=variables) == exit_code, arguments

    def deploy(self, revision, outcome):
        """Deploy with another tool, and check the data. Returns how many old tasks still run."""
        before = self.list_addresses()
        update = f"update_service(cluster='main', service='app', taskDefinition='{revision}')"
        tool = f"import boto3; boto3.client('ecs').{update}"
        self.run("wait", "--", sys.executable, "-c", tool, exit_code=outcome)
        assert self.is_one_cluster()
        after = self.list_addresses()
        numbers = range(self.server.entries)
        lost = [number for number in numbers if not self.server.is_intact(max(after), number)]
        print(f"RESULT {len(lost)} of {len(numbers)} entries lost", flush=True)
        assert not lost
        return len(before & after)


def shorten_waits(file, node_minutes):
    waits = f"[deployment]\nnode_bake_seconds = 5\nnode_minutes = {node_minutes}\n"
    text = file.read_text().replace("[deployment]\n", waits, 1)
    file.write_text(re.sub(r"stabilisation_seconds = \d+", "stabilisation_seconds = 10", text))


def deploy_good_and_bad_versions(service):
    server = service.server
    old, new = server.versions
    service.create(service.register(old, "first"))
    addresses = sorted(service.list_addresses())
    for number in range(server.entries):
        server.write(addresses[0], number)

    service.run("init", "--from-service", "main/app", "--email", "on-call@example.com")
    shorten_waits(service.folder / "quorumshift.toml", server.node_minutes)
    nodes = (f"{address}:{server.ports[0]}" for address in addresses)
    service.run("raft", "check", "--dialect", "declared", *nodes)
    service.run("install", "--yes")

    assert service.deploy(service.register(new, "good"), DEPLOYED) == 0

    survivors = service.deploy(service.register(new, "bad", [server.mistake]), ROLLED_BACK)
    stops_first = server.percentages[0] < 100
    assert survivors == (SIZE - 1 if stops_first else SIZE)
    events = service.stage.events("notification")
    notifications = " ".join(word for event in events for word in event.data["message"].split())
    assert "is alone in its member list" in notifications, notifications
    assert "quorumshift unlock" not in notifications, notifications
    service.run("verify")


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    name, folder = sys.argv[1], Path(sys.argv[2])
    (folder / "stage").mkdir(parents=True)
    with Stage(folder / "stage", SPEED) as stage, contextlib.ExitStack() as exits:
        deploy_good_and_bad_versions(Service(stage, folder, SERVERS[name](stage.world, exits)))
