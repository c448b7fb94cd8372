"""Tests installing a guard on real servers in five differently configured accounts.

Each team follows the README: ``init``, the fixes that ``doctor`` prints, and ``install``. No task
may restart. Then the team deploys with its own tool.

python -m tests.rehearsal.accounts.test_accounts NAME FOLDER [PROGRAM]
"""

import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from awsstage.core.preflight import CannotStart
from awsstage.core.processes import die_with_parent
from awsstage.core.quick import import_moto
from awsstage.stage import Stage
from awsstage.testing.isolation import NO_ACCOUNT
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.programs import images
from quorumshift_rehearsal.rolling.services import NodeServices, create_network
from quorumshift_rehearsal.samples import ROOT
from quorumshift_rehearsal.stock import nats, stock_server
from quorumshift_rehearsal.waiting import wait_for
from tests.rehearsal.accounts.account_settings import BIN, NODES, SECONDS, SPEED


class DefaultPercentages(NodeServices):
    def service(self, name, registry):
        return super().service(name, registry) | {"deploymentConfiguration": {}}


class BehindBalancer(NodeServices):
    def service(self, name, registry):
        elb, port = self.world.client("elbv2"), self.server.ports[0]
        if name == self.names[0]:
            balancer = elb.create_load_balancer(
                Name="team", Subnets=self.network.subnets, Type="network", Scheme="internal"
            )
            (group,) = elb.create_target_group(
                Name="team", Protocol="TCP", Port=port, VpcId=self.network.vpc, TargetType="ip"
            )["TargetGroups"]
            elb.create_listener(
                LoadBalancerArn=balancer["LoadBalancers"][0]["LoadBalancerArn"],
                Protocol="TCP",
                Port=port,
                DefaultActions=[{"Type": "forward", "TargetGroupArn": group["TargetGroupArn"]}],
            )
        (group,) = elb.describe_target_groups(Names=["team"])["TargetGroups"]
        target = {"containerName": self.container, "containerPort": port}
        return super().service(name, registry) | {
            "loadBalancers": [{"targetGroupArn": group["TargetGroupArn"], **target}],
            "healthCheckGracePeriodSeconds": 600,
        }


class WithSidecar(NodeServices):
    def definition(self, name, image, volume):
        definition = super().definition(name, image, volume)
        exporter = {"name": "exporter", "image": image, "essential": False}
        definition["containerDefinitions"].append(exporter | {"entryPoint": ["/bin/sleep", "1d"]})
        return definition


ACCOUNTS = {
    "default-percentages": ("zookeeper", DefaultPercentages, None, None, 3),
    "host-networking": ("zookeeper", NodeServices, "host", None, 0),
    "load-balancer": ("consul", BehindBalancer, None, None, 0),
    "sidecar": ("nats", WithSidecar, None, nats.USER, 1),
    "efs": ("rabbitmq", NodeServices, None, {"username": "guard", "password": "guard"}, 1),
}
"""Maps an account to its server, service layout, EC2 network mode, the guard's login, and the
number of fix commands that ``doctor`` should print."""


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("name", ACCOUNTS, ids=lambda name: f"{ACCOUNTS[name][0]}-{name}")
@pytest.mark.guard
def test_a_running_cluster_is_guarded_without_a_restart(name, tmp_path):
    """Runs ``run_scenario`` in a subprocess, because a process can have only one simulated AWS."""
    try:
        stock_server(ACCOUNTS[name][0]).version()
    except CannotStart as error:
        pytest.skip(str(error))
    command = [sys.executable, "-m", "tests.rehearsal.accounts.test_accounts", name, tmp_path]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 0


def start_cluster(stage, kind, server, ec2):
    world = stage.world
    services = kind(
        world, create_network(world), "main", NODES, "team.internal", "app", server, ec2
    )
    services.create(push_image(world, server, "1"), stage.ecs)

    def is_set_up():
        addresses = sorted(
            task.address for task in list_live_tasks(stage) if task.last_status == "RUNNING"
        )
        with contextlib.suppress(OSError):
            return len(addresses) == len(NODES) and server.set_up(world, None, addresses)
        return False

    wait_for(world, is_set_up, "the team's cluster", SECONDS)
    observer = Observer(world, world.directory, etcd=False, stock=server.name)
    observer.start()
    wait_for(world, lambda: is_healthy_and_stable(stage, observer), "three voters", SECONDS)
    return services, observer


def push_image(world, server, version):
    image = server.image(world, version, per_node=True)
    return images.push_stock(world, server.name, f"v{version}", version, image)


def list_live_tasks(stage):
    return {task for task in stage.ecs.tasks() if task.last_status != "STOPPED"}


def is_healthy_and_stable(stage, observer):
    services = stage.client("ecs").describe_services(cluster="main", services=NODES)["services"]
    states = [
        deployment["rolloutState"] for service in services for deployment in service["deployments"]
    ]
    snapshot = observer.snapshot()
    answering = sum(member.answering for member in snapshot.members)
    return (
        bool(snapshot.leader) and answering == len(NODES) and states == ["COMPLETED"] * len(NODES)
    )


def prepare_deploy_commands(stage, services, image):
    """Register a revision for each service, and yield the commands that update them all at once."""
    ecs = stage.client("ecs")
    volume = stage.client("efs").describe_file_systems()["FileSystems"][0]["FileSystemId"]
    for name in NODES:
        ecs.register_task_definition(**services.definition(name, image, volume))
        yield f"aws ecs update-service --cluster main --service {name} --task-definition {name}"


def run_scenario(name, folder, program):
    server_name, kind, ec2, user, to_paste = ACCOUNTS[name]
    server, home = stock_server(server_name), folder / "team"
    (home / "libraries" / "python").mkdir(parents=True)
    (folder / "stage").mkdir()
    with Stage(folder / "stage", SPEED) as stage:
        stage.ecs.stage_variables = False
        path = os.pathsep.join((str(program.parent), str(BIN), os.environ["PATH"]))
        variables = {**os.environ, **NO_ACCOUNT, **stage.variables, "PATH": path}

        def typed(line, codes=(0,)):
            process = subprocess.run(
                line, shell=True, cwd=home, env=variables, capture_output=True, text=True
            )
            print(f"$ {line}\n{process.stdout[-3000:]}{process.stderr[-3000:]}", flush=True)
            assert process.returncode in codes
            return process.stdout

        services, observer = start_cluster(stage, kind, server, ec2)
        before = list_live_tasks(stage)
        typed("quorumshift init --from-service main/node-1 --email on-call@example.com")
        report = json.loads(typed("quorumshift doctor --output json", (0, 4)))
        failed = [
            check
            for group in report["groups"]
            for check in group["checks"]
            if check["state"] == "ng"  # the JSON value for a failed check
        ]
        assert [check for check in failed if not (check["commands"] and check["terraform"])] == []
        pasted = [line for check in failed for line in check["commands"]]
        assert len(pasted) == to_paste, pasted
        (home / "secret.json").write_text(json.dumps(user))
        for line in pasted:
            typed(line)

        # The only edit: the bake is shortened like AWS's waits.
        file = home / "quorumshift.toml"
        bake = f"[deployment]\nnode_bake_seconds = {stage.world.real(300):.0f}\n"
        file.write_text(file.read_text().replace("[deployment]\n", bake))
        assert "3 of 3 voters are locked" in typed(
            "quorumshift install --yes --libraries libraries"
        )
        assert list_live_tasks(stage) == before

        lines = prepare_deploy_commands(stage, services, push_image(stage.world, server, "2"))
        (home / "deploy.sh").write_text("".join(f"{command} >/dev/null\n" for command in lines))
        assert "Deployed" in typed("quorumshift wait -- sh -e deploy.sh")
        assert (list_live_tasks(stage) & before, len(list_live_tasks(stage))) == (set(), len(NODES))
        assert observer.finish().quorum_lost_seconds == 0
        assert [event.text for kind in ("error", "network") for event in stage.events(kind)] == []


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    run_scenario(
        sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]) if sys.argv[3:] else BIN / "quorumshift"
    )
