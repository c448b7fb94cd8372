"""Tests two guards in one locked-down AWS account.

Staging and production use the same service names. The account has a security group for each node,
two zones, a VPC endpoint as well as a NAT gateway, and a policy that denies other regions. Each
role has only the policy that ``quorumshift policy`` prints.

python -m tests.rehearsal.accounts.test_restricted_account FOLDER [PROGRAM]
"""

import base64
import contextlib
import itertools
import json
import os
import re
import subprocess
import sys
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from awsstage.core.processes import die_with_parent
from awsstage.core.quick import import_moto
from awsstage.core.world import ACCOUNT, REGION
from awsstage.stage import Stage
from awsstage.testing.isolation import NO_ACCOUNT
from quorumshift.config import load
from quorumshift_rehearsal.playground import are_healthy
from quorumshift_rehearsal.programs.images import push_stock_etcd
from quorumshift_rehearsal.rolling.services import NodeServices, create_network
from quorumshift_rehearsal.samples import ROOT
from quorumshift_rehearsal.waiting import wait_for
from tests.rehearsal.accounts.account_settings import BIN, NODES, SECONDS, SPEED

CLUSTERS = ("prod", "staging")
ROLE = f"arn:aws:iam::{ACCOUNT}:role/{{}}"


@pytest.mark.slow
@pytest.mark.timeout(1500)
@pytest.mark.guard
def test_two_guards_work_independently_with_only_the_printed_iam_policies(tmp_path):
    """Runs ``run_scenario`` in a subprocess, because a process can have only one simulated AWS."""
    command = [sys.executable, "-m", "tests.rehearsal.accounts.test_restricted_account", tmp_path]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 0


@dataclass(frozen=True)
class GroupForEachNode(NodeServices):
    groups: tuple[str, ...] = ()

    def create_registries(self):
        """moto allows one namespace in a VPC, so the cluster is a part of each name."""
        client = self.world.client("servicediscovery")
        with contextlib.suppress(client.exceptions.ClientError):
            client.create_private_dns_namespace(Name="internal", Vpc=self.network.vpc)
        (shared,) = client.list_namespaces()["Namespaces"]
        keys = {"NamespaceId": shared["Id"], "DnsConfig": {"DnsRecords": [{"Type": "A", "TTL": 9}]}}
        return {
            name: client.create_service(Name=f"{name}.{self.cluster}", **keys)["Service"]["Arn"]
            for name in self.names
        }

    def service(self, name, registry):
        arguments = super().service(name, registry)
        own = self.groups[self.names.index(name)]
        arguments["networkConfiguration"]["awsvpcConfiguration"]["securityGroups"] = [own]
        return arguments

    def definition(self, name, image, volume):
        task_definition = super().definition(name, image, volume)
        long_timeouts = {"ETCD_ELECTION_TIMEOUT": "3000", "ETCD_HEARTBEAT_INTERVAL": "300"}
        variables = task_definition["containerDefinitions"][0]["environment"]
        variables += ({"name": key, "value": value} for key, value in long_timeouts.items())
        return task_definition | {"family": f"{self.cluster}-{name}"}


class Company:
    def __init__(self, stage, folder, program):
        self.stage, self.world, self.folder = stage, stage.world, folder
        self.ec2, self.iam = stage.client("ec2"), stage.client("iam")
        path = os.pathsep.join((str(program.parent), str(BIN), os.environ["PATH"]))
        self.variables = {**os.environ, **NO_ACCOUNT, **stage.variables, "PATH": path}
        stage.ecs.stage_variables = False
        elsewhere = {"StringNotEquals": {"aws:RequestedRegion": [REGION]}}
        stage.aws.iam.organization = [
            {"Effect": "Deny", "NotAction": "iam:*", "Condition": elsewhere}
        ]
        network = create_network(self.world)
        self.network = replace(network, subnets=network.subnets[:2])
        self.images = [push_stock_etcd(self.world, "etcd", f"v{n}", str(n)) for n in (1, 2)]
        groups = [group for cluster in CLUSTERS for group in self._start(cluster)]
        self.ec2.create_vpc_endpoint(
            VpcId=network.vpc,
            ServiceName=f"com.amazonaws.{REGION}.logs",
            VpcEndpointType="Interface",
            SubnetIds=self.network.subnets,
            SecurityGroupIds=[self._admitting(self._group("endpoints"), groups)],
            PrivateDnsEnabled=True,
        )
        for cluster in CLUSTERS:
            wait_for(self.world, lambda name=cluster: self._is_up(name), cluster, SECONDS)

    def _group(self, name):
        response = self.ec2.create_security_group(
            GroupName=name, Description=name, VpcId=self.network.vpc
        )
        return response["GroupId"]

    def _admitting(self, group, sources):
        """Allow all traffic from the ``sources`` security groups into ``group``, and return
        ``group``."""
        rule = {"IpProtocol": "-1", "UserIdGroupPairs": [{"GroupId": source} for source in sources]}
        self.ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[rule])
        return group

    def _start(self, cluster):
        (self.folder / cluster).mkdir()
        groups = tuple(self._group(f"{cluster}-{name}") for name in NODES)
        for group in groups:
            self._admitting(group, groups)
        where = (self.world, self.network, cluster, NODES, f"{cluster}.internal")
        GroupForEachNode(*where, groups=groups).create(self.images[0], self.stage.ecs)
        return groups

    def _is_up(self, cluster):
        addresses = [task.address for task in self.tasks(cluster)]
        return len(addresses) == len(NODES) and are_healthy(addresses)

    def tasks(self, cluster):
        return {task for task in self.stage.ecs.tasks() if f"/{cluster}/" in task.arn and task.pid}

    def locks(self, cluster):
        return sum(task.protected for task in self.tasks(cluster))

    def typed(self, where, line, codes=(0,), by="administrator"):
        """Run a shell command in the directory ``where`` as the role ``by``. Check its exit code,
        and return its output."""
        variables = self.variables | {"AWS_ACCESS_KEY_ID": by}
        process = subprocess.run(
            line, shell=True, cwd=self.folder / where, env=variables, capture_output=True, text=True
        )
        print(
            f"{by} in {where}$ {line}\n{process.stdout[-2000:]}{process.stderr[-2000:]}", flush=True
        )
        assert process.returncode in codes
        return " ".join(f"{process.stdout} {process.stderr * ('json' not in line)}".split())

    def grant(self, cluster, kind):
        """Give a role the printed policy. Its access key has the role's name."""
        name = f"{cluster}-{kind}"
        policy = self.typed(cluster, f"quorumshift policy {kind} 2>/dev/null")
        with contextlib.suppress(self.iam.exceptions.EntityAlreadyExistsException):
            self.iam.create_role(RoleName=name, AssumeRolePolicyDocument="{}")
        self.iam.put_role_policy(RoleName=name, PolicyName=kind, PolicyDocument=policy)
        self.world.task_roles[name] = ROLE.format(name), "ada"

    def edit(self, cluster, old, new):
        file = self.folder / cluster / "quorumshift.toml"
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new, 1))

    def install(self, cluster, codes=(0,)):
        return self.typed(cluster, "quorumshift install --yes", codes, by=f"{cluster}-install")

    def prepare(self, cluster):
        """Follow the README, with the company's rules."""
        options = f"--from-service {cluster}/{','.join(NODES)} --email on-call@example.com"
        self.typed(cluster, f"quorumshift init {options}")
        self.edit(cluster, "[deployment]\n", "[deployment]\nnode_bake_seconds = 5\n")
        role = f"{cluster}-cloudformation"
        self.iam.create_role(RoleName=role, AssumeRolePolicyDocument="{}")
        rules = f'tags = {{ Environment = "a" }}\ncloudformation_role = "{ROLE.format(role)}"\n'
        self.edit(cluster, "[environment]\n", f"[environment]\n{rules}")
        report = json.loads(self.typed(cluster, "quorumshift doctor --output json", (0, 4)))
        pasted = [
            line
            for group in report["groups"]
            for check in group["checks"]
            for line in check["commands"]
        ]
        assert bool(pasted) is (cluster == CLUSTERS[0]), "the endpoint admits only the tasks"
        self.typed(cluster, " && ".join(pasted))
        self.grant(cluster, "install")
        assert re.search(
            "Missing IAM permissions for [^.]*: iam:CreateRole", self.install(cluster, (4,))
        )
        for kind in ("cloudformation", "on-call"):
            self.grant(cluster, kind)

    def deploy(self, cluster):
        """The team's pipeline updates all services at once."""
        ecs, lines = self.stage.client("ecs"), []
        for name in NODES:
            old = ecs.describe_task_definition(taskDefinition=f"{cluster}-{name}")["taskDefinition"]
            old["containerDefinitions"][0]["image"] = self.images[1]
            keys = ("family", "networkMode", "cpu", "memory", "volumes", "containerDefinitions")
            ecs.register_task_definition(**{key: old[key] for key in keys})
            which = f"--cluster {cluster} --service {name} --task-definition {cluster}-{name}"
            lines.append(f"aws ecs update-service {which} >/dev/null\n")
        (self.folder / cluster / "deploy.sh").write_text("".join(lines))
        return self.typed(cluster, "quorumshift wait -- sh -e deploy.sh", by=f"{cluster}-on-call")


class Writer(threading.Thread):
    """Writes to one node after the other."""

    def __init__(self, company, cluster):
        super().__init__(daemon=True)
        self.company, self.cluster = company, cluster
        self.acknowledged, self.over = set(), threading.Event()
        self.start()

    def call(self, number, verb, **keys):
        addresses = sorted(task.address for task in self.company.tasks(self.cluster))
        body = {name: base64.b64encode(text.encode()).decode() for name, text in keys.items()}
        url = f"http://{addresses[number % len(addresses)]}:2379/v3/kv/{verb}"
        with urllib.request.urlopen(url, json.dumps(body).encode(), 10) as answer:
            return json.load(answer)

    def run(self):
        for number in itertools.takewhile(lambda _: not self.over.wait(0.1), itertools.count()):
            with contextlib.suppress(OSError, ZeroDivisionError):  # no task runs
                self.call(number, "put", key=f"k{number}", value="x")
                self.acknowledged.add(f"k{number}")

    def lost(self):
        """Stop writing, and return the acknowledged keys that are missing."""
        self.over.set()
        self.join()
        stored = self.call(0, "range", key="k", range_end="l")["kvs"]
        print(f"{self.cluster}: {len(self.acknowledged)} acknowledged writes")
        assert len(self.acknowledged) > 100
        return self.acknowledged - {base64.b64decode(entry["key"]).decode() for entry in stored}


def recreate_deleted_resources(company):
    """Delete parts of staging's guard, and follow the advice with the installer's IAM policy."""
    client, names = company.stage.client, load(company.folder / "staging/quorumshift.toml").names
    client("cloudwatch").delete_alarms(AlarmNames=[names.unguarded])
    # No schedule invokes this function, so the simulated AWS reports no failed delivery.
    client("lambda").delete_function(FunctionName=names.function("PollDeployment"))
    output = company.install("staging", (1,))
    assert names.unguarded in output
    advice = re.search("To fix that, run `(.+?)`", output)[1]
    assert advice in company.typed("staging", "quorumshift doctor", (4,), by="staging-on-call")
    company.typed("staging", f"{advice} --yes", by="staging-install")
    assert "3 of 3 voters are locked" in company.install("staging")


def run_scenario(company):
    first = {cluster: company.tasks(cluster) for cluster in CLUSTERS}
    writers = [Writer(company, cluster) for cluster in CLUSTERS]
    for cluster in CLUSTERS:
        company.prepare(cluster)
        assert "3 of 3 voters are locked" in company.install(cluster)
    assert {cluster: company.tasks(cluster) for cluster in CLUSTERS} == first
    listing = company.typed("prod", "quorumshift list", by="prod-on-call")
    assert all(cluster in listing for cluster in CLUSTERS)
    kms, policy = (
        company.stage.client("kms"),
        company.typed("prod", "quorumshift policy cloudformation"),
    )
    (key,) = (entry["KeyId"] for entry in kms.list_keys()["Keys"] if entry["KeyId"] in policy)
    assert "prod-cloudformation" in kms.get_key_policy(KeyId=key, PolicyName="default")["Policy"]

    with ThreadPoolExecutor() as pool:
        assert all("Deployed" in output for output in pool.map(company.deploy, CLUSTERS))
    second = {cluster: company.tasks(cluster) for cluster in CLUSTERS}
    assert [first[cluster] & second[cluster] for cluster in CLUSTERS] == [set(), set()]

    messages = (event.data["message"] for event in company.stage.events("notification"))
    message = next(text for text in messages if "ECS cluster: staging" in text)
    pasted = re.search(r"^Next: .*?`(.+?)`", message, re.M)[1]
    without_region = f"env -u AWS_REGION -u AWS_DEFAULT_REGION {pasted}"
    # The notification's command works without a configuration file or a default region.
    assert "staging-node-1:2" in company.typed(".", without_region, by="staging-on-call")

    file = company.folder / "staging" / "quorumshift.toml"
    good = file.read_text()
    company.edit("staging", "port = 2379\npeer_port", "port = 2479\npeer_port")
    assert "The update was rolled back because the guard can no longer reach" in company.install(
        "staging", (3,)
    )
    file.write_text(good)
    assert company.typed("staging", "quorumshift verify", by="staging-on-call").startswith(
        "Healthy"
    )

    recreate_deleted_resources(company)

    output = company.typed("staging", "quorumshift uninstall --yes", by="staging-install")
    assert output.index("Released 3 locks") < output.index("DELETE_IN_PROGRESS")
    assert [company.locks(cluster) for cluster in CLUSTERS] == [3, 0]
    assert "3 of 3 voters are locked" in company.install("staging")
    assert [company.locks(cluster) for cluster in CLUSTERS] == [3, 3]
    assert {cluster: company.tasks(cluster) for cluster in CLUSTERS} == second
    assert [writer.lost() for writer in writers] == [set(), set()]
    errors = [event.text for kind in ("error", "network") for event in company.stage.events(kind)]
    assert not errors, errors


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    folder = Path(sys.argv[1])
    (folder / "stage").mkdir()
    with Stage(folder / "stage", SPEED) as stage:
        run_scenario(
            Company(stage, folder, Path(sys.argv[2]) if sys.argv[2:] else BIN / "quorumshift")
        )
