"""What ``init`` writes fits the repository, and ``install`` keeps its services apart."""

import io
import os
import re
from dataclasses import replace
from pathlib import Path

import pytest
import tomli_w
import yaml

from awsstage.core.world import CREDENTIALS
from quorumshift.adopt.existing_vpc import draft_network
from quorumshift.adopt.github_workflow import find_workflows
from quorumshift.cli import questions
from quorumshift.cli.commands.install.takeover import explain_takeover
from quorumshift.cli.main import main
from quorumshift.config import load, override
from quorumshift.config.inheritance import read_config_file
from quorumshift.doctor.vpc import Subnet
from quorumshift.domain.errors import InvalidRequest
from tests.cli.action.push_inputs import compute_push_inputs
from tests.cli.test_init_git import git

pytestmark = pytest.mark.extended

FILE = Path("quorumshift.toml")


@pytest.fixture(autouse=True)
def root(tmp_path, monkeypatch):
    root = tmp_path / "shop"
    git(tmp_path, "init", "--quiet", root)
    git(root, "remote", "add", "origin", "https://github.com/acme/shop")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    monkeypatch.chdir(root)
    return root


def init(folder=".", *options, dockerfile="FROM scratch"):
    Path(folder).mkdir(parents=True, exist_ok=True)
    if dockerfile:
        Path(folder, "Dockerfile").write_text(dockerfile, "latin-1")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        assert main(["init", *options]) == 0


def read_workflow(file):
    """Return the workflow, its push trigger, and its steps by ID."""
    (path,) = find_workflows(Path(file))
    workflow = yaml.safe_load(path.read_text())
    steps = {step.get("id"): step for step in workflow["jobs"]["deploy"]["steps"]}
    return workflow, workflow[True]["push"], steps  # YAML reads `on` as true


@pytest.mark.parametrize(
    ("dockerfile", "port", "raft_port", "to_do"),
    [
        ("FROM a", 8080, 8081, "exposes no TCP port"),
        ("FROM a\nexpose 53/udp \\\n  3000/tcp\n# EXPOSE 1", 3000, 8081, ""),
        ("FROM a\nEXPOSE 7000 8081 2381 9000", 9000, 8081, ""),
        ("FROM a\nEXPOSE 9100 8080", 8080, 8081, "check that service.port (8080)"),
        ("FROM a\nEXPOSE ${PORT:-5000}", 5000, 8081, ""),
        ("FROM a\nARG HTTP=5000\nENV PORT=$HTTP\nEXPOSE $PORT", 5000, 8081, ""),
        ("ARG P=5000\nFROM a\nARG P\nEXPOSE $P/tcp", 5000, 8081, ""),
        ("FROM a\nENV P 4000\nFROM b\nEXPOSE $P", 8080, 8081, "exposes $P"),
        ("FROM a\nEXPOSE 3000 5000-5010", 3000, 8081, "exposes 3000 and 5000-5010"),
        ("FROM a\nEXPOSE 99999", 8080, 8081, "exposes 99999"),
        ("FROM a\nEXPOSE 5000\nRUN python <<'END'\nfrom os import x\nEND", 5000, 8081, ""),
        ("FROM a\nEXPOSE \\\n# was 4000 \\\n\n  5000", 5000, 8081, ""),
        ("# escape=`\nFROM a\nWORKDIR C:\\\nEXPOSE `\n  5000", 5000, 8081, ""),
        ("# Andr\xe9\nFROM a\nEXPOSE 5000", 5000, 8081, ""),
        ("FROM a\nEXPOSE 4001 4002", 4001, 8081, "check that service.port (4001)"),
        ("FROM a\nEXPOSE 8081", 8081, 8082, "serve raft.port on port 8082"),
        ("FROM a AS dev\nEXPOSE 2345\nFROM b\nENV PORT=5000\nEXPOSE ${PORT}", 5000, 8081, ""),
        ("FROM --platform=x a AS base\nEXPOSE 80\nFROM b AS c\nFROM base", 80, 8081, ""),
    ],
)
def test_the_port_comes_from_expose(capsys, dockerfile, port, raft_port, to_do):
    init(dockerfile=dockerfile)
    configuration, printed = load(FILE), " ".join(capsys.readouterr().err.split())
    assert (configuration.service.port, configuration.raft.port) == (port, raft_port)
    assert to_do in printed if to_do else "port" not in printed


@pytest.mark.parametrize(
    "folders",
    [("billing/server", "orders/server"), ("x" * 25 + "a", "x" * 25 + "b", "x" * 25 + "c")],
    ids=["same folder name", "cut to the same name"],
)
def test_each_service_gets_its_own_name_workflow_filter_and_task_definition(root, folders):
    Path("task-definition.json").touch()  # another service's
    names = set()
    for folder in folders:
        init(folder)
        name = load(folder / FILE).service.name
        workflow, push, steps = read_workflow(folder / FILE)
        assert workflow["name"] == f"deploy-{name}"
        assert push["paths"] == [f"{folder}/**", f".github/workflows/deploy-{name}.yml"]
        assert steps["deploy"]["uses"] == f"./.github/actions/quorumshift-{name}"
        config = steps["deploy"]["with"]["config"]
        assert "task-definition" not in compute_push_inputs(root, "0a", config=config)
        Path(folder, "task-definition.json").touch()
        pushed = compute_push_inputs(root, "0a", config=config)
        assert pushed["task-definition"] == f"{folder}/task-definition.json"
        names.add(name)
    assert len(names) == len(folders)


@pytest.mark.parametrize("server", ["http", "etcd"])
def test_two_files_in_one_folder_are_two_services(server):
    dockerfile = "FROM scratch" if server == "http" else ""
    init(".", "--server", server, dockerfile=dockerfile)
    init(".", "--server", server, "--config", "carts.toml", dockerfile="")
    assert [load(file).service.name for file in (FILE, "carts.toml")] == ["shop", "carts"]
    Path("carts.task-definition.json").touch()
    config = read_workflow("carts.toml")[2]["deploy"]["with"]["config"]
    pushed = compute_push_inputs(".", "0a", config=config)
    assert pushed["task-definition"] == "carts.task-definition.json"


def test_a_given_name_that_is_taken_is_reported_and_gets_another_workflow(capsys):
    init("a", "--name", "orders")
    init("b", "--name", "orders")
    assert "also has the name orders" in " ".join(capsys.readouterr().err.split())
    assert read_workflow("a" / FILE)[0]["name"] != read_workflow("b" / FILE)[0]["name"]


def test_staging_gets_its_own_file_name_branch_workflow_and_role(capsys):
    init()
    init(".", "--environment", "staging")
    output = capsys.readouterr().out
    assert "`quorumshift install --config staging.toml`" in output
    assert output.count("if environment.name is") == 1  # only production has a cheaper variant
    production, staging = load(FILE), load("staging.toml")
    assert (production.environment.name, staging.environment.name) == ("prod", "staging")
    assert staging.names.github_role("r") != production.names.github_role("r")
    assert read_workflow(FILE)[1] == {"branches": [production.build.branch]}
    assert read_workflow("staging.toml")[1] == {"branches": [staging.build.branch]}
    assert staging.build.branch != production.build.branch


PRODUCTION_ONLY = {
    "service.environment": {"DB_HOST": "db.production", "log.level": "production\nonly"},
    "service.secrets": {"JWT": "production"},
    "service.policies": ["arn:aws:iam::123456789012:policy/production"],
    "adopt.secrets": {"DB_URL": "production/db"},
    "environment.tags": {"Environment": "production"},
}
MIGRATION = {"name": "migrate", "when": "pre-deploy", "command": ["migrate", "production"]}


@pytest.mark.parametrize("server", ["http", "etcd", "nats"])
def test_staging_copies_productions_settings_but_cannot_reach_its_resources(capsys, server):
    init(".", "--server", server, dockerfile="FROM a\nEXPOSE 3000" if server == "http" else "")
    tables = read_config_file(FILE).tables
    checks = [] if server == "nats" else [{"name": "smoke", "path": "/smoke"}, MIGRATION]
    shared = {"service.memory": 2048, "service.disk_gib": 30, "checks": checks}
    override(tables, shared | PRODUCTION_ONLY)
    FILE.write_text(tomli_w.dumps({"format": 4, **tables}))
    init(".", "--environment", "staging", dockerfile="")

    assert re.search("to do: adapt .*service.policies", capsys.readouterr().err, re.DOTALL)
    file = Path("staging.toml")
    production, staging = load(FILE), load(file)
    assert "production" not in str(read_config_file(file).tables)
    assert (staging.raft.dialect, staging.service.disk_gib) == (server, 30)
    assert staging.service.port == production.service.port
    assert staging.checks == production.checks[:-1]
    assert staging.service.id not in ("", production.service.id)
    assert staging.discovery.cloud_map != production.discovery.cloud_map

    # Each to-do is valid where it stands.
    to_dos = re.compile(
        r'(?m)^# (?=(DB_|"log|JWT|policies.*production|\[\[checks|(name|when|command) =))'
    )
    file.write_text(to_dos.sub("", file.read_text()))
    adapted = load(file)
    assert adapted.checks == production.checks
    assert adapted.service.policies == production.service.policies
    assert adapted.service.environment.items() >= production.service.environment.items()
    assert adapted.adopt.secrets["DB_URL"] == "production/db"


def test_staging_says_so_if_productions_file_is_unreadable(capsys):
    FILE.write_text("[service")
    init(".", "--environment", "staging")
    assert "to do: copy any settings" in capsys.readouterr().err


def test_init_turns_on_submodules_and_lfs_only_for_a_context_that_has_them(root, capsys):
    Path("a").mkdir()
    Path("a/model.bin").touch()
    git(root, "add", "a")
    git(root, "update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},a/proto")
    Path(".gitattributes").write_text("*.bin filter=lfs")
    Path(".gitmodules").write_text('[submodule "proto"]\nurl = git@github.com:acme/proto.git')
    init("a")
    assert "give proto an HTTPS URL" in " ".join(capsys.readouterr().err.split())
    init("b")
    builds = [load(folder / FILE).build for folder in "ab"]
    assert [(build.submodules, build.lfs) for build in builds] == [(True, True), (False, False)]


@pytest.mark.parametrize("server", ["etcd", "consul", "nats", "nomad", "vault", "zookeeper"])
def test_a_stock_server_is_deployed_by_a_push_only_if_there_is_a_github_remote(root, server):
    init("first", "--server", server, dockerfile="")
    configuration = load("first" / FILE)
    assert configuration.build.dockerfile == "first/Dockerfile"
    assert configuration.github.repository == "acme/shop"
    assert find_workflows("first" / FILE)
    git(root, "remote", "remove", "origin")
    init("second", "--server", server, dockerfile="")
    assert not load("second" / FILE).build.repository
    assert not find_workflows("second" / FILE)


@pytest.mark.parametrize("server", ["http", "etcd"])
def test_the_ecs_engine_has_a_starter(server):
    init(".", "--server", server, "--engine", "ecs", dockerfile="")
    assert load(FILE).created_for_ecs


def type_in_terminal(monkeypatch, text):
    monkeypatch.setattr(questions, "has_terminal", lambda: True)
    monkeypatch.setattr("sys.stdin", io.StringIO(text))


def test_enter_gives_a_private_production_service_in_a_new_vpc(monkeypatch, capsys):
    type_in_terminal(monkeypatch, "\n" * 4)
    init()
    assert capsys.readouterr().err.count("Enter ") == 4
    configuration = load(FILE)
    assert configuration.load_balancer.internal
    assert (configuration.environment.name, configuration.adopt.vpc) == ("prod", "")


def test_the_answers_are_written_and_a_bad_one_is_asked_again(monkeypatch):
    type_in_terminal(monkeypatch, "stagign\nstaging\nyes\nAPI.example.com\n\n")
    init()
    tables = read_config_file(FILE).tables
    assert tables["environment"]["name"] == "staging"
    assert tables["load_balancer"] == {
        "internal": False,
        "host": "api.example.com",
        "listener_port": 443,
        "idle_timeout_seconds": 60,
    }


def test_an_existing_vpc_gets_a_private_subnet_in_each_zone(aws, monkeypatch):
    ec2 = aws.world.client("ec2")
    vpc = ec2.create_vpc(CidrBlock="10.9.0.0/16")["Vpc"]["VpcId"]
    subnets = [
        ec2.create_subnet(VpcId=vpc, CidrBlock=f"10.9.{n}.0/24", AvailabilityZone=f"us-east-1{z}")
        for n, z in enumerate("abc")
    ]
    isolated, *private = (subnet["Subnet"]["SubnetId"] for subnet in subnets)
    for name, value in {**CREDENTIALS, "AWS_ENDPOINT_URL": aws.world.endpoint}.items():
        monkeypatch.setenv(name, value)
    options = ["init", "--vpc", vpc, "--region", "us-east-1"]
    assert main(options) == 2
    assert not FILE.exists()
    gateway = ec2.create_nat_gateway(SubnetId=isolated)["NatGateway"]["NatGatewayId"]
    table = ec2.create_route_table(VpcId=vpc)["RouteTable"]["RouteTableId"]
    ec2.create_route(RouteTableId=table, DestinationCidrBlock="0.0.0.0/0", NatGatewayId=gateway)
    for subnet in private:
        ec2.associate_route_table(RouteTableId=table, SubnetId=subnet)
    assert main(options) == 0
    assert (load(FILE).adopt.vpc, load(FILE).adopt.private_subnets) == (vpc, tuple(private))


def test_a_public_service_uses_only_zones_that_have_both_kinds_of_subnet():
    private = [Subnet(f"private-{z}", "vpc", z, "cidr", "nat-1", ("192.0.2.1",)) for z in "abc"]
    public = [Subnet(f"public-{z}", "vpc", z, "cidr", "igw-1") for z in "bcd"]
    assert draft_network("vpc", private + public, is_public=True).splitlines()[-3:] == [
        'private_subnets = ["private-b", "private-c"]',
        'public_subnets = ["public-b", "public-c"]',
        'outgoing_addresses = ["192.0.2.1"]',
    ]
    with pytest.raises(InvalidRequest, match="and a public subnet"):
        draft_network("vpc", private, is_public=True)


def test_install_refuses_the_stacks_of_another_program_but_not_a_moved_dockerfile():
    init("billing", "--name", "server")
    init("orders", "--name", "server")
    file = "orders" / FILE
    billing, orders = load("billing" / FILE), load(file)
    assert explain_takeover(orders, orders, file) == ""
    assert "build billing/Dockerfile, but" in explain_takeover(billing, orders, file)
    forced = load(file, {"environment.force_changes": ["build.dockerfile"]})
    assert explain_takeover(billing, forced, file) == ""
    Path("billing/Dockerfile").unlink()
    assert explain_takeover(billing, orders, file) == ""
    elsewhere = replace(orders, build=replace(orders.build, repository="https://github.com/a/b"))
    assert '"build.repository"' in explain_takeover(elsewhere, orders, file)
    assert explain_takeover(load(file, {"build.repository": ""}), orders, file) == ""
