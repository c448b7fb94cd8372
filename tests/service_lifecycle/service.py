"""A long-lived blue/green etcd service on the simulated AWS, created by quorumshift 0.6.0.

``LiveService`` plays AWS, Docker and the service's clients. It reads the service's state from ECS,
the load balancer and etcd, never from quorumshift. A process can hold only one.
"""

import base64
import json
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import jmespath

from awsstage.cloudformation.provision import bootstrap
from awsstage.core.limits import LoadAwareTimeout
from awsstage.ecs.tasks.record import FAILED_TO_START
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift_rehearsal.between_deployments.triggers import WEEK_SECONDS
from quorumshift_rehearsal.counting.protocols import ETCD_JSON, EtcdJsonProtocol
from quorumshift_rehearsal.counting.read_back import value_for_key
from quorumshift_rehearsal.deploying.execution import list_active_executions
from quorumshift_rehearsal.deploying.scheduled import ScheduledExecution
from quorumshift_rehearsal.load import Load
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs.images import VERSION
from quorumshift_rehearsal.run import Rehearsal
from tests.releases.checkout import check_out
from tests.service_lifecycle.terminal import CDK_DEPLOY, Terminal

RELEASE_0_6_0 = "c1fcd7d3"
SPEED = 20
REQUESTS_PER_SECOND = 6
TIMEOUT_SECONDS = 400
RETENTION = "ETCD_AUTO_COMPACTION_RETENTION"
SECRET = "SESSION_KEY"
SETTINGS = {
    "environment.name": "staging",
    "notifications.email": "on-call@example.com",
    "schedule.enabled": True,
    f"service.environment.{RETENTION}": "1h",
    # Shorten the waits.
    "deployment.config": "CodeDeployDefault.ECSAllAtOnce",
    "deployment.termination_wait_minutes": 1,
    "raft.stabilisation_seconds": 1,
    "trial.listener_seconds": 1,
    # A busy machine must not trigger these alarms.
    "alarms.response_time_seconds": 60,
    "alarms.failed_percent": 100,
    "alarms.unhealthy_hosts": 8,
}
INVENTORY = {
    "alarms": ("cloudwatch", "describe_alarms", "MetricAlarms[].AlarmName"),
    "buckets": ("s3", "list_buckets", "Buckets[?starts_with(Name, 'orders')].Name"),
    "Elastic IPs": ("ec2", "describe_addresses", "Addresses[].PublicIp"),
    "functions": ("lambda", "list_functions", "Functions[].FunctionName"),
    "load balancers": ("elbv2", "describe_load_balancers", "LoadBalancers[].LoadBalancerName"),
    "log groups": ("logs", "describe_log_groups", "logGroups[].logGroupName"),
    "namespaces": ("servicediscovery", "list_namespaces", "Namespaces[].Name"),
    "repositories": ("ecr", "describe_repositories", "repositories[].repositoryName"),
    "rules": ("events", "list_rules", "Rules[].Name"),
    "schedules": ("scheduler", "list_schedules", "Schedules[].Name"),
    "secrets": ("secretsmanager", "list_secrets", "SecretList[].Name"),
    "stacks": ("cloudformation", "describe_stacks", "Stacks[].StackName"),
    "state machines": ("stepfunctions", "list_state_machines", "stateMachines[].name"),
    "tables": ("dynamodb", "list_tables", "TableNames"),
    "VPCs": ("ec2", "describe_vpcs", "Vpcs[?!IsDefault].VpcId"),
}
MIGRATION = """
import os
import time


def handler(event, context):
    with open({log!r}, "a") as log:
        print(event["image"], file=log)
    while os.path.exists({pause!r}):
        time.sleep(0.2)
    with open({log!r}) as log:
        applied = list(dict.fromkeys(log.read().split()))
    if applied[-1] != event["image"]:
        return dict(ok=False, reason="the schema is newer than this version")
    return dict(ok=True, reason="applied 1 migration")
"""


@dataclass(frozen=True)
class Node:
    """A running task. ``image`` and ``retention`` come from its process's environment."""

    image: str
    retention: str
    gets_traffic: bool = True
    votes: bool = True
    locked: bool = True


class TerminalRehearsal(Rehearsal):
    """A rehearsal whose stacks come from ``quorumshift synth`` in the operator's terminal."""

    def __init__(self, terminal: Terminal, options: Options) -> None:
        super().__init__(options)
        self.terminal = terminal
        terminal.variables["AWS_ENDPOINT_URL"] = self.world.endpoint

    def _assembly(self, changed) -> Path:
        self.terminal.run("quorumshift synth")
        return self.terminal.project / "cdk.out"


class LiveService(TerminalRehearsal):
    """Enter it as a context manager, then call ``bring_up``. Images v1 and v2 exist by then, and so
    does the ``orders-migrate`` Lambda function."""

    def __init__(self, engine: str, folder: Path) -> None:
        terminal = Terminal(folder)
        terminal.install_quorumshift(check_out(RELEASE_0_6_0, folder))
        terminal.run("quorumshift init --server etcd")
        terminal.edit_configuration({**SETTINGS, "deployment.engine": engine})
        terminal.edit_configuration({"service.secrets": {SECRET: "first"}})
        self._migrations = folder / "migrations"
        self._migrations.touch()
        self._pause_file = folder / "pause-migration"
        code = folder / "migrate.py"
        code.write_text(MIGRATION.format(log=str(self._migrations), pause=str(self._pause_file)))
        functions = (("orders-migrate", code),)
        super().__init__(
            terminal,
            Options(3, REQUESTS_PER_SECOND, 50, SPEED, None, terminal.file, functions=functions),
        )
        # AWS doesn't document this, so assume the behaviour that makes removal harder.
        self.ecs.uncertain.protects_deleted = True
        self.names = self.configuration.names
        self._port = self.configuration.load_balancer.listener_port
        self.url = f"http://{self.world.block.balancer}:{self._port}"
        self._verified_keys: set[str] = set()
        self._tags: dict[str, str] = {}

    def bring_up(self) -> None:
        super().bring_up()
        lambdas = self.world.client("lambda")
        lambdas.update_function_configuration(FunctionName="orders-migrate", Timeout=540)

    def _provision(self, folder: Path) -> None:
        """0.6.0 has no ``install`` for blue/green, so the CDK CLI always creates the stacks."""
        bootstrap(self.world)
        self.terminal.run(CDK_DEPLOY)
        stacks = self.world.client("cloudformation").describe_stacks()["Stacks"]
        outputs = (output for stack in stacks for output in stack["Outputs"])
        self.outputs = {output["OutputKey"]: output["OutputValue"] for output in outputs}

    def start_users(self) -> Load:
        rate = REQUESTS_PER_SECOND
        self.load = Load(self.world, self.url, rate, protocol=ETCD_JSON, instances=self._instances)
        self.load.start()
        return self.load

    # What Docker, AWS and the migration do.

    def push_image(self, tag: str) -> None:
        """Stand in for ``docker build`` and ``docker push``."""
        version = tag.removeprefix("v")
        image = self.program.push(self.world, self.names.repository, tag, version, "normal")
        self._tags[image] = tag

    def lose_node(self) -> None:
        """Kill the leader's task, and wait until ECS has failed to start its replacement."""
        self.ecs.kill(self.ecs.task_at(self.observer.snapshot().leader))
        self.wait_until(
            lambda: any(task.stop_code == FAILED_TO_START for task in self.ecs.tasks()),
            "a replacement task to fail",
        )

    def kill_follower(self) -> None:
        """Kill a follower's task, and wait until its process has ended."""
        leader = self.observer.snapshot().leader
        task = next(task for task in self.ecs.tasks() if task.pid and task.address != leader)
        self.ecs.kill(task.arn)
        self.wait_until(lambda: task.arn not in self.list_tasks(), "the task to stop")

    def fire_canary(self) -> str:
        """Move the scheduler's clock to the next scheduled deployment. Return its final state."""
        canary = ScheduledExecution(self.world, self.names, self.aws.schedules)
        canary.start()
        self.aws.schedules.hold(self.names.canary)
        self.wait_until(canary.ended, "the scheduled deployment to end")
        return canary.states()[-1]

    def announce_retirement(self) -> None:
        """Send AWS Health's notice that every task will be retired in a week."""
        for task in self.list_tasks():
            self.ecs.retire(task, WEEK_SECONDS)

    @contextmanager
    def pause_migrations(self) -> Iterator[None]:
        """Keep any migration that starts inside the block running until the block ends."""
        self._pause_file.touch()
        try:
            yield
        finally:
            self._pause_file.unlink()

    # Observations.

    def list_tasks(self) -> set[str]:
        """Return the ARNs of the tasks whose process is running."""
        return {task.arn for task in self.ecs.tasks() if task.pid}

    def count_zones(self) -> int:
        """Count the Availability Zones that have a locked task."""
        return len({task.place.zone for task in self.ecs.tasks() if task.pid and task.protected})

    def list_migrations(self) -> list[str]:
        """Return the image of each migration that has started."""
        return [self._tags.get(image, image) for image in self._migrations.read_text().split()]

    def list_health_paths(self) -> set[str]:
        groups = self.world.client("elbv2").describe_target_groups()["TargetGroups"]
        return {group["HealthCheckPath"] for group in groups}

    def uses_secret(self, name: str) -> bool:
        """Whether every running process has this secret's value."""
        value = self.world.client("secretsmanager").get_secret_value(SecretId=name)["SecretString"]
        running = (task for task in self.ecs.tasks() if task.pid)
        return {_read_environment(task.pid)[SECRET] for task in running} == {value}

    def read_nodes(self) -> list[Node]:
        members = self.observer.snapshot().members
        voters = {member.address for member in members if member.standing is RaftRole.VOTER}
        targets = self._list_production_targets()
        nodes = []
        for task in self.ecs.tasks():
            if variables := _read_environment(task.pid):
                roles = task.address in targets, task.address in voters, task.protected
                nodes.append(Node(f"v{variables[VERSION]}", variables[RETENTION], *roles))
                voters.discard(task.address)
        return nodes + [Node("no task", "", gets_traffic=False, locked=False) for _ in voters]

    def list_resources(self) -> dict[str, list[str]]:
        """Return the names of the account's resources, by kind. Omit the kinds that have none."""
        resources = {
            kind: jmespath.search(query, getattr(self.world.client(api), operation)())
            for kind, (api, operation, query) in INVENTORY.items()
        }
        return {kind: sorted(names) for kind, names in resources.items() if names}

    def is_idle(self) -> bool:
        machines = self.names.deploy, self.names.handover
        return not (
            self._has_active_ecs_deployment()
            or any(list_active_executions(self.world, name) for name in machines)
        )

    def wait_until(self, condition: Callable[[], object], what: str) -> None:
        limit = LoadAwareTimeout(TIMEOUT_SECONDS, interval=1)
        while not condition():
            assert not limit.is_over(), f"timed out waiting for {what}; found {self.read_nodes()}"
            self._pause(1)

    def wait_for_new_tasks(self) -> None:
        """Wait until every task that is locked now has stopped."""
        old = {task.arn for task in self.ecs.tasks() if task.protected}
        self.wait_until(lambda: old.isdisjoint(self.list_tasks()), "every task to be replaced")

    def expect(self, image: str, retention: str, nodes: int = 3) -> None:
        """Check that exactly these nodes run, that each gets traffic, votes and is locked, and that
        neither the quorum nor an acknowledged write has been lost since the service was created."""
        expected = [Node(image, retention)] * nodes
        self.wait_until(
            lambda: self.is_idle() and self.read_nodes() == expected, f"{nodes} of {expected[0]}"
        )
        outage = self.observer.snapshot().quorum_lost_seconds
        assert outage == 0, f"the quorum was lost for {outage} s"
        self.verify_writes()
        print(f"OK: {nodes} of {expected[0]}", flush=True)

    def verify_writes(self) -> None:
        """Read back the writes since the last call, and then all earlier ones."""
        load = self.load.finish()
        keys = self._read_intact_keys()
        self.start_users()
        print(f"{load.total} requests, {load.failed} failed {load.errors}; {len(keys)} keys in all")
        assert load.lost == 0, f"{load.lost} acknowledged writes were lost"
        missing = self._verified_keys - keys
        assert not missing, f"{len(missing)} writes from earlier steps were lost"
        assert len(keys) >= load.acknowledged > 0, "no write was acknowledged and read back"
        self._verified_keys = keys

    def delete_a_verified_key(self) -> str:
        """Delete a key that the last deployment's snapshot contains, and return it."""
        key = min(self._verified_keys)
        _, _, body = EtcdJsonProtocol().read(key)
        self._post("/v3/kv/deleterange", body)
        return base64.b64decode(json.loads(body)["key"]).decode()

    def _post(self, path: str, body: bytes) -> dict:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(self.url + path, body, TIMEOUT_SECONDS) as response:
            return json.load(response)

    def _read_intact_keys(self) -> set[str]:
        etcd = EtcdJsonProtocol()
        items, has_more = {}, True
        while has_more:
            _, path, body = etcd.page("", after=max(items, default="\0"))
            page, has_more = etcd.items(self._post(path, body))
            items |= page
        return {key for key, value in items.items() if value == value_for_key(key)}

    def _list_production_targets(self) -> set[str]:
        """Return the healthy addresses to which the production listener's first rule forwards."""
        elb = self.world.client("elbv2")
        (balancer,) = elb.describe_load_balancers()["LoadBalancers"]
        listeners = elb.describe_listeners(LoadBalancerArn=balancer["LoadBalancerArn"])["Listeners"]
        (listener,) = (candidate for candidate in listeners if candidate["Port"] == self._port)
        rules = elb.describe_rules(ListenerArn=listener["ListenerArn"])["Rules"]
        (action,) = min(rules, key=lambda rule: rule["IsDefault"])["Actions"]
        addresses = set()
        for group in action["ForwardConfig"]["TargetGroups"]:
            health = elb.describe_target_health(TargetGroupArn=group["TargetGroupArn"])
            for target in health["TargetHealthDescriptions"]:
                if group["Weight"] and target["TargetHealth"]["State"] == "healthy":
                    addresses.add(target["Target"]["Id"])
        return addresses


def _read_environment(pid: int | None) -> dict[str, str]:
    """Return a process's environment variables, or nothing if the process isn't running."""
    try:
        entries = Path(f"/proc/{pid}/environ").read_text().split("\0")
    except OSError:
        return {}
    return dict(entry.split("=", 1) for entry in entries if entry)
