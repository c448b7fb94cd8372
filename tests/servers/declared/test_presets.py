"""``init`` copies a preset, and ``doctor`` and the stack follow the declaration."""

from __future__ import annotations

import pytest

from quorumshift.adopt import presets
from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift.config.settings import Settings
from quorumshift_rehearsal.stock import NAMES
from tests.cli.test_adoption import run
from tests.engines.rolling.accounts import RollingAccount
from tests.engines.rolling.test_adoption import NODES, failed, file
from tests.infra.test_guard import functions, guard
from tests.pages.blocks import ROOT
from tests.synthesized import READY_BY_ECS, READY_BY_HTTP

__all__ = ["file"]
ALL = f"main/{','.join(NODES)}"


def running(image, port):
    account = RollingAccount(*NODES)
    for name in NODES:
        account.app_of(name).update(image=image, portMappings=[{"containerPort": port}])
    return account


@pytest.mark.parametrize("name", presets.names())
def test_a_preset_loads_and_says_whether_it_has_run(name, file, capsys):
    assert main(["init", "--server", name, "--name", "db", "--config", str(file)]) == 0
    settings = Settings.unprovisioned(load(file))
    assert Settings.read(settings.environment()) == settings
    untested = name not in (*NAMES, "other")
    assert (presets.UNTESTED in file.read_text()) == untested
    assert ("never run against" in capsys.readouterr().err) == untested
    rows = (ROOT / "README.md").read_text().lower().splitlines()
    assert any(name in row and "not run" in row for row in rows) == untested


def test_the_image_selects_the_preset(file):
    account = running("docker.io/opensearchproject/opensearch:3.5.0", 9200)
    assert account.init(file, ALL) == (0, "")
    assert (load(file).raft.options.server, load(file).service.port) == ("opensearch", 9200)
    assert failed(account.doctor(file)) == {}


def test_a_preset_needs_a_service_for_each_node(file):
    words = ("init", "--from-service", "main/mq", "--server", "rabbitmq")
    code, _, said = run(RollingAccount("mq"), file, *words)
    assert (code, "one service for each node" in said, file.exists()) == (2, True, False)


def test_a_node_needs_a_volume_unless_the_file_says_otherwise(file):
    account = running("acme/ledger:1", 8080)
    assert run(account, file, "init", "--from-service", ALL, "--server", "other")[0] == 0
    account.definitions["db-2"].pop("volumes")
    assert "raft.declared.empty_disk" in failed(account.doctor(file))["deployment/disk (db-2)"]
    file.write_text(file.read_text().replace("[raft.declared]", "[raft.declared]\nempty_disk=true"))
    assert failed(account.doctor(file)) == {}


def test_container_health_needs_the_container_and_no_way_into_the_vpc(file):
    account = running("apache/kafka:4.1.0", 9092)
    account.init(file, ALL)
    assert [*failed(account.doctor(file))] == ["deployment/ready"]
    probe = {"name": "ready", "image": "apache/kafka:4.1.0", "essential": False}
    for one in account.definitions.values():
        one["containerDefinitions"].append(probe | {"healthCheck": {"command": ["CMD", "check"]}})
    checks = account.doctor(file)
    assert (failed(checks), [name for name in checks if "of functions" in name]) == ({}, [])


@pytest.mark.parametrize(("keys", "inside"), [(READY_BY_HTTP, True), (READY_BY_ECS, False)])
def test_the_functions_are_in_the_vpc_only_if_they_call_a_node(keys, inside):
    template = guard(keys)
    assert any("VpcConfig" in one for one in functions(template).values()) == inside
    assert bool(template.of("AWS::EC2::SecurityGroup")) == inside
