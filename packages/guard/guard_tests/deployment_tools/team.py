"""Simulates a team that deploys a real server with OpenTofu, and installs a guard for it."""

import os
import shutil
import subprocess
import sys
from dataclasses import asdict
from pathlib import Path

from awsstage.ecr.images import registry
from awsstage.testing.isolation import NO_ACCOUNT
from guard_tests.deployment_tools.tofu import TOFU_BINARY, Tofu
from quorumshift.config import load
from quorumshift_rehearsal.counting.protocols import ETCD_JSON
from quorumshift_rehearsal.deploying.execution import list_active_executions
from quorumshift_rehearsal.load import Load
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.programs import images
from quorumshift_rehearsal.rolling.services import NodeServices, create_network
from quorumshift_rehearsal.stock import stock_server
from quorumshift_rehearsal.waiting import wait_for

NODES = 3
TIMEOUT_SECONDS = 600
_GUARD_MODULE_FOLDER = "quorumshift-guard"
_GUARD_MODULE_BLOCK = f'module "guard" {{\n  source = "./{_GUARD_MODULE_FOLDER}"\n}}\n'


class Team:
    """An OpenTofu project in ``folder``, deployed to the simulated AWS account ``stage``.

    ``server``: the type of server, which is also the name of its ECR repository.
    ``percentages``: the ``minimumHealthyPercent`` and ``maximumPercent`` that suit its services.
    ``edits``: the ``(old, new)`` lines to replace in the configuration that ``init`` writes.
    """

    server: str
    services: tuple[str, ...]
    percentages: tuple[int, int]
    port: int
    protocol: str
    edits: tuple[tuple[str, str], ...] = ()
    root_module = "services.tf"

    def __init__(self, stage, folder):
        self.stage, self.world, self.folder = stage, stage.world, folder
        self.tofu = Tofu(folder, stage.endpoint)
        self.network = create_network(self.world)
        self.names = NodeServices(self.world, self.network, "main", self.services, "team.internal")
        self.digests = {}

    def push(self, tag):
        """Push an image of the server, and return its reference."""
        raise NotImplementedError

    def service(self, name):
        """The value of ``var.services`` for one service."""
        raise NotImplementedError

    def create(self):
        """Create the services in version ``v1``, install the guard, and start observer and load."""
        shutil.copy(Path(__file__).with_name(self.root_module), self.folder)
        self.tofu.set(
            network=asdict(self.network),
            registries=self.names.create_registries(),
            services={name: self.service(name) for name in self.services},
        )
        self.apply("v1", self.percentages)
        self.wait(self._is_steady, "the first tasks")
        self._install_guard()
        self.wait(self.is_at_rest, "a lock for each node")
        stock = "" if self.protocol == ETCD_JSON else self.server
        self.observer = Observer(self.world, self.world.directory, etcd=not stock, stock=stock)
        self.observer.start()
        hosts = self.names.hosts
        self.load = Load(
            self.world,
            f"http://{hosts[0]}:{self.port}",
            20,
            protocol=self.protocol,
            instances=self.world.directory,
            first=self.digests["v1"],
            hosts=self.stage.ecs.cloud_map.hosts,
            names=",".join(hosts),
        )
        self.load.start()

    def draft(self, bake_seconds):
        """Write the guard's configuration with ``init``."""
        self.run(
            "init", "--from-service", f"main/{self.services[0]}", "--email", "on-call@example.com"
        )
        file = self.folder / "quorumshift.toml"
        bake = f"[deployment]\nnode_bake_seconds = {bake_seconds:.0f}\n"
        text = file.read_text()
        for line, replacement in (("[deployment]\n", bake), *self.edits):
            assert line in text, text
            text = text.replace(line, replacement, 1)
        file.write_text(text)
        self.configuration = load(file)
        (self.folder / "libraries" / "python").mkdir(parents=True)

    def _install_guard(self):
        self.draft(self.world.real(300))
        self.run(
            "synth",
            "--format",
            "terraform",
            "--libraries",
            "libraries",
            "--output",
            _GUARD_MODULE_FOLDER,
        )
        (self.folder / "guard.tf").write_text(_GUARD_MODULE_BLOCK)
        self.tofu.run("get")
        self.tofu.apply()

    def apply(self, tag, percentages=(None, None)):
        """Push a version, and run ``tofu apply``. By default, the percentages are left unset."""
        self._push(tag, percentages)
        self.tofu.apply()

    def apply_and_wait(self, tag, percentages=(None, None)):
        """Like ``apply``, but under ``quorumshift wait``, as in a pipeline. Return the exit
        code."""
        self._push(tag, percentages)
        result = self._run(
            ("wait", "--", TOFU_BINARY, "apply", "-auto-approve"), self.tofu.environment
        )
        assert result.returncode in (0, 3), result.stdout + result.stderr
        return result.returncode

    def _push(self, tag, percentages):
        self.digests[tag] = self.push(tag).partition("@")[2]
        self.tofu.set(image=f"{registry()}/{self.server}:{tag}", percentages=percentages)

    def run(self, *words):
        """Run a command of quorumshift that must exit with 0, and return its output."""
        result = self._run(words, {})
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def _run(self, words, extra_variables):
        return subprocess.run(
            [Path(sys.executable).with_name("quorumshift"), *words],
            cwd=self.folder,
            env={**os.environ, **NO_ACCOUNT, **self.stage.variables, **extra_variables},
            capture_output=True,
            text=True,
            check=False,
        )

    def wait(self, holds, what):
        wait_for(self.world, holds, what, TIMEOUT_SECONDS)

    def tasks(self):
        return [task for task in self.stage.ecs.tasks() if task.last_status != "STOPPED"]

    def versions(self):
        """Return the image tags of the running tasks."""
        tags = {digest: tag for tag, digest in self.digests.items()}
        return {tags[task.image_digest] for task in self.tasks()}

    def _is_steady(self):
        ecs = self.world.client("ecs")
        services = ecs.describe_services(cluster="main", services=self.services)["services"]
        states = [
            deployment["rolloutState"]
            for service in services
            for deployment in service["deployments"]
        ]
        return states == ["COMPLETED"] * len(services)

    def is_at_rest(self):
        """Return whether every node is locked, and neither ECS nor the guard is deploying."""
        return (
            [task.protected and task.wanted for task in self.tasks()] == [True] * NODES
            and self._is_steady()
            and not list_active_executions(self.world, self.configuration.names.deploy)
        )


class ZooKeeperTeam(Team):
    """Runs ZooKeeper with one ECS service per node, and static membership."""

    server = protocol = "zookeeper"
    services = ("zk-1", "zk-2", "zk-3")
    percentages, port = (0, 100), 2181

    def push(self, tag):
        image = stock_server(self.server).image(self.world, tag, per_node=True)
        return images.push_stock(self.world, self.server, tag, tag, image)

    def service(self, name):
        server = stock_server(self.server)
        variables = server.node(name, dict(zip(self.services, self.names.hosts, strict=True)), ".")
        return {
            "count": 1,
            "subnets": [self.network.subnets[self.services.index(name)]],
            "container": _build_container_definition(self.server, server.ports, variables),
        }


class EtcdTeam(Team):
    """Runs etcd in one ECS service, with the launcher.

    ``init`` can't detect from ECS that an image contains the launcher, so ``edits`` adds it.
    """

    server, protocol = "etcd", ETCD_JSON
    services = ("etcd",)
    percentages, port = (100, 134), 23790
    edits = (
        ("port = 2379\n", "port = 23790\n"),
        ("[raft]\n", "[raft]\nlauncher = true\nbootstrap_port = 2381\nrecovery_port = 2381\n"),
    )

    def push(self, tag):
        return images.push_launcher(self.world, self.server, tag, tag, None)

    def service(self, name):
        ports = {"SERVICE": self.port, "RAFT": 2379, "PEER": 2380, "BOOTSTRAP": 2381}
        variables = {f"QUORUMSHIFT_{purpose}_PORT": str(port) for purpose, port in ports.items()}
        variables |= {"QUORUMSHIFT_PEERS": self.names.hosts[0], "QUORUMSHIFT_STOP_SECONDS": "30"}
        container = _build_container_definition(self.server, ports.values(), variables)
        container["healthCheck"] = {"command": ["CMD", "quorumshift-launcher", "health"]}
        return {"count": NODES, "subnets": self.network.subnets, "container": container}


def _build_container_definition(name, ports, variables):
    return {
        "name": name,
        "essential": True,
        "portMappings": [{"containerPort": port} for port in ports],
        "environment": [{"name": key, "value": value} for key, value in variables.items()],
    }
