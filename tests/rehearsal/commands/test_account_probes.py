"""Tests that ``quorumshift probe`` detects how an AWS account behaves, and deletes its resources.

Each probe investigates one undocumented AWS behaviour. The simulator has a setting of the same name
in ``account.uncertain``, so the probe's answer must equal that setting.
"""

import itertools
import json
import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import pytest

from awsstage.core.world import REGION, World
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.uncertain import Uncertain
from awsstage.server import EmbeddedAws
from quorumshift.adapters.aws.client import Client
from quorumshift.cli.commands.probe import PREFIX
from quorumshift.cli.main import main
from quorumshift.probe.account import AccountProbes
from quorumshift.probe.questions import QUESTIONS, ROLLING
from quorumshift.probe.rolling import RollingProbes
from quorumshift.probe.sandbox.infrastructure import PORT, Builder, Removals
from quorumshift.probe.sandbox.rolling import RollingSandbox
from quorumshift.probe.sandbox.service import EcsSandbox
from quorumshift_rehearsal.samples import ETCD
from tests.docs.programs import find_usage_error
from tests.rehearsal.commands.fast_clock import SPEED, TIME_LIMIT_CONSTANTS, FastClock
from tests.report.schema_validation import parse_validated_json

pytestmark = pytest.mark.slow


class InterruptingClock(FastClock):
    """Simulates Ctrl-C during the first wait for the service."""

    struck = False

    def sleep(self, seconds: float) -> None:
        if not self.struck:
            self.struck = True
            raise KeyboardInterrupt
        super().sleep(seconds)


@dataclass
class Account:
    world: World
    uncertain: Uncertain
    cluster: str
    subnets: list[str]

    def ask(self, service: str) -> Client:
        return Client(lambda: self.world.client(service))

    def left(self) -> list[str]:
        """Return the names of the probe resources that still exist."""
        client = self.world.client
        listed: list[tuple[list[Any], str]] = [
            (client("iam").list_roles()["Roles"], "RoleName"),
            (client("lambda").list_functions()["Functions"], "FunctionName"),
            (client("logs").describe_log_groups()["logGroups"], "logGroupName"),
            (client("ec2").describe_security_groups()["SecurityGroups"], "GroupName"),
            (client("elbv2").describe_load_balancers()["LoadBalancers"], "LoadBalancerName"),
            (client("elbv2").describe_target_groups()["TargetGroups"], "TargetGroupName"),
            (client("cloudwatch").describe_alarms()["MetricAlarms"], "AlarmName"),
        ]
        names = [str(resource[key]) for resources, key in listed for resource in resources]
        names += client("codedeploy").list_applications()["applications"]
        names += client("ecs").list_task_definitions()["taskDefinitionArns"]
        running = client("ecs").list_tasks(cluster=self.cluster)["taskArns"]
        return [*(name for name in names if PREFIX in name), *running]


@pytest.fixture
def account(aws: EmbeddedAws, world: World, monkeypatch: pytest.MonkeyPatch) -> Account:
    """A simulated account with an empty ECS cluster."""
    monkeypatch.setattr(world, "speed", SPEED)
    for limit in TIME_LIMIT_CONSTANTS:
        monkeypatch.setattr(limit, 24 * 60)
    engine = next(engine for engine in aws.engines if isinstance(engine, EcsEngine))
    monkeypatch.setattr(engine.deployments, "uncertain", Uncertain())
    ec2 = world.client("ec2")
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    subnets = [
        ec2.create_subnet(VpcId=vpc, CidrBlock=f"10.0.{n}.0/24", AvailabilityZone=f"{REGION}{z}")
        for n, z in enumerate("ab")
    ]
    world.client("ecs").create_cluster(clusterName="probed")
    ids = [subnet["Subnet"]["SubnetId"] for subnet in subnets]
    return Account(world, engine.deployments.uncertain, "probed", ids)


CODEDEPLOY_PROBES = ("codedeploy_protects", "codedeploy_from_zero")
PARALLEL_PROBE_GROUPS = (
    ("protected", "stops_in_clean_up", "protects_in_rollback"),
    ("survivor", "bakes_for_alarms", "asks_before_shift"),
    ("rollback", "shows_hook_details", "guards_rollback"),
    ("alarms_wait_for_hooks", "deploys_from_zero"),
)
"""Each group gets its own service, because probes mostly wait. No setting affects another group's
probes."""


def test_each_probe_detects_every_value_of_its_simulator_setting(account: Account) -> None:
    assert sorted(itertools.chain(*PARALLEL_PROBE_GROUPS, CODEDEPLOY_PROBES, ROLLING)) == sorted(
        QUESTIONS
    )
    with ThreadPoolExecutor() as pool:
        each = pool.map(
            lambda number: run_probe_group(account, number), range(len(PARALLEL_PROBE_GROUPS))
        )
        found = dict(itertools.chain(*each))
    assert len(found) == sum(
        len(QUESTIONS[one].answers) for row in PARALLEL_PROBE_GROUPS for one in row
    )
    assert {asked: said for asked, said in found.items() if asked[1] != said} == {}


def run_probe_group(account: Account, number: int) -> list[tuple[tuple[str, str], str]]:
    """Return ``((probe, simulated value), probe's answer)`` for every value of each probe in a
    group."""
    clock = FastClock()
    removals = Removals(clock, print)
    which = (account.cluster, f"{PREFIX}-{number}")
    sandbox = EcsSandbox(account.ask, *which, removals, clock, PORT + number)
    probes = AccountProbes(sandbox, clock, print)
    results = []
    try:
        sandbox.build(account.subnets)
        for name in PARALLEL_PROBE_GROUPS[number]:
            before = getattr(account.uncertain, name)
            for answer in QUESTIONS[name].answers:
                setting = {"true": True, "false": False}.get(answer.value, answer.value)
                setattr(account.uncertain, name, setting)
                results.append(((name, answer.value), probes.run_probe(name).answer))
            setattr(account.uncertain, name, before)
    finally:
        assert removals.delete_all() == ()
    return results


def test_rollback_protection_probes_reflect_related_simulator_settings(account: Account) -> None:
    """With ``leave``, ECS leaves protected tasks running. With ``end`` it stops them, and with
    ``move-end-ask`` a rollback stops the tasks before it calls the hook."""
    clock, uncertain = FastClock(), account.uncertain
    removals = Removals(clock, print)
    sandbox = EcsSandbox(account.ask, account.cluster, f"{PREFIX}-guard", removals, clock)
    probes = AccountProbes(sandbox, clock, print)
    try:
        sandbox.build(account.subnets)
        uncertain.protected = "leave"
        assert probes.run_probe("protects_in_rollback").answer == "true"
        uncertain.protected, uncertain.rollback = "end", "move-end-ask"
        assert probes.run_probe("protects_in_rollback").answer == "false"
        assert probes.run_probe("guards_rollback").answer == "false"
    finally:
        assert removals.delete_all() == ()


@pytest.mark.parametrize("name", [one for one in ROLLING if one != "protects_draining"])
def test_each_probe_of_rolling_deployments_reports_its_setting(
    account: Account, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """Five minutes are half a second here. So a late stop waits until the probe has seen it."""
    monkeypatch.setattr("awsstage.ecs.rolling.passes.LATE_SECONDS", 86_400)
    monkeypatch.setattr("quorumshift.probe.rolling.DRAIN_SECONDS", 600)
    if name == "counts_stopping":  # the longest drain must outlast three calls
        monkeypatch.setattr(account.world, "speed", 60)

    def tell(text: str) -> None:
        print(text)
        if text.endswith("the unprotected task is still running"):
            account.uncertain.stops_released = "at-once"

    clock, values = FastClock(), [answer.value for answer in ROLLING[name].answers]
    removals = Removals(clock, print)
    sandbox = RollingSandbox(account.ask, account.cluster, f"{PREFIX}-rolls", removals, clock)
    found = []
    try:
        sandbox.build(account.subnets)
        for value in values:
            setattr(account.uncertain, name, {"true": True, "false": False}.get(value, value))
            found.append(RollingProbes(sandbox, clock, tell).run_probe(name).answer)
    finally:
        assert removals.delete_all() == ()
    assert (found, account.left()) == (values, [])


def run_probe_command(
    account: Account,
    monkeypatch: pytest.MonkeyPatch,
    clock: FastClock,
    name: str = "protected",
    *more: str,
) -> int:
    monkeypatch.setenv("AWS_ENDPOINT_URL", account.world.endpoint)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "a")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "b")
    monkeypatch.setattr("quorumshift.adapters.clock.SystemClock", lambda: clock)
    where = ("--cluster", account.cluster, "--subnets", ",".join(account.subnets))
    which = ("--config", str(ETCD.configuration), "--region", REGION, "--output", "json")
    return main(["probe", name, "--yes", *where, *which, *more])


@pytest.mark.parametrize("protects", [True, False])
def test_draining_probe_requires_an_empty_instance_and_reactivates_it(
    aws, account: Account, monkeypatch: pytest.MonkeyPatch, capsys, protects: bool
) -> None:
    engine = next(one for one in aws.engines if isinstance(one, EcsEngine))
    instance = engine.add_instance(account.cluster, account.subnets[0])
    account.uncertain.protects_draining = protects
    asking = (account, monkeypatch, FastClock(), "protects_draining", "--instance")
    assert run_probe_command(*asking, "i-0123") == 2  # no such instance
    assert "with no running tasks" in capsys.readouterr().err
    assert run_probe_command(*asking, instance.id) == 0
    assert json.loads(capsys.readouterr().out)["answer"] == str(protects).lower()
    which = {"cluster": account.cluster, "containerInstances": [instance.arn]}
    (found,) = account.ask("ecs").describe_container_instances(**which)["containerInstances"]
    assert (found["status"], account.left()) == ("ACTIVE", [])
    engine.terminate(instance)


def test_probe_command_prints_the_answer_and_deletes_its_resources(
    account: Account, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    account.uncertain.protected = "leave"  # a deployment leaves protected tasks running
    assert run_probe_command(account, monkeypatch, FastClock()) == 0
    said = capsys.readouterr()
    found = parse_validated_json("probe", said.out)
    assert (found["question"], found["answer"], found["left"]) == ("protected", "leave", [])
    assert "cost less than $0.10" in " ".join(said.err.split())
    assert account.left() == []


def test_probe_command_runs_the_rolling_hooks_probe(
    account: Account, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_probe_command(account, monkeypatch, FastClock(), "rolling_hooks") == 0
    # By default, the simulator runs no hooks in a rolling deployment.
    assert parse_validated_json("probe", capsys.readouterr().out)["answer"] == "none"


@pytest.mark.parametrize("setting", [True, False])
@pytest.mark.parametrize("name", CODEDEPLOY_PROBES)
def test_probe_command_detects_each_behaviour_of_codedeploy(
    account: Account,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    name: str,
    setting: bool,
) -> None:
    setattr(account.uncertain, name, setting)
    assert run_probe_command(account, monkeypatch, FastClock(), name) == 0
    assert parse_validated_json("probe", capsys.readouterr().out)["answer"] == str(setting).lower()
    assert account.left() == []


def test_interrupted_probe_deletes_its_resources(
    account: Account, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_probe_command(account, monkeypatch, InterruptingClock()) == 130
    said = capsys.readouterr()
    assert said.out == ""
    assert "removing the load balancer" in said.err
    assert account.left() == []


def test_interrupted_cleanup_lists_a_valid_delete_command_for_each_leftover(
    account: Account,
) -> None:
    """The user presses Ctrl-C a second time, while the probe is deleting its resources."""
    said: list[str] = []

    def tell(text: str) -> None:
        said.append(text)
        if len(said) == 1:
            raise KeyboardInterrupt

    removals = Removals(FastClock(), tell)
    Builder(account.ask, f"{PREFIX}-left", removals, FastClock()).build(account.subnets)
    left = removals.delete_all()
    assert len(left) == len(account.left()) == 9  # everything that Builder created
    for one in left:
        inner = re.findall(r'"\$\((.*)\)"', one.command)
        outer = re.sub(r'"\$\(.*\)"', "ID", one.command).split("; ")
        assert [
            find_usage_error(shlex.split(each))
            for each in (*inner, *outer)
            if find_usage_error(shlex.split(each))
        ] == []
    assert removals.delete_all() == ()
    assert account.left() == []
