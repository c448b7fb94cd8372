"""``init`` estimates the cost of the configuration that it writes."""

import re
from pathlib import Path

import pytest

from quorumshift import starter
from quorumshift.adopt import presets
from quorumshift.cli.main import main
from quorumshift.config import load


@pytest.fixture
def init(tmp_path, capsys):
    """Return a function that runs ``init`` with extra options and returns its output as one
    line."""

    def run(options):
        file = str(tmp_path / "quorumshift.toml")
        assert main(["init", "--name", "orders", "--config", file, *options.split()]) == 0
        return " ".join(capsys.readouterr().out.split())

    return run


@pytest.mark.parametrize(
    ("options", "production", "staging"),
    [
        ("--server etcd", 250, 180),
        pytest.param("--server etcd --engine rolling", 220, 140, marks=pytest.mark.guard),
        ("", 170, 100),
    ],
)
def test_the_monthly_cost_estimate_depends_on_the_server_engine_and_environment(
    init, options, production, staging
):
    """The amounts are rounded dollars, from the list prices in quorumshift/adopt/cost.py."""
    printed = init(options)
    assert f"about ${production} a month" in printed
    assert f'${staging} if environment.name is "staging"' in printed


@pytest.mark.parametrize("server", sorted({*starter.list_servers()} - {*presets.list_names()}))
def test_each_starter_uses_the_resources_that_the_estimate_prices(init, server, tmp_path):
    """A starter is the project that ``init --server`` writes. The estimate assumes on-demand
    Fargate and no adopted resources."""
    assert "Estimated cost" in init(f"--server {server}")
    configuration = load(tmp_path / "quorumshift.toml")
    assert configuration.service.capacity_providers == {"FARGATE": 1}
    assert not configuration.adopt.looked_for


@pytest.mark.guard
def test_a_guard_for_a_running_cluster_gets_no_estimate(init):
    """RabbitMQ is a preset, so its configuration guards an existing cluster instead of creating
    one."""
    assert "$" not in init("--server rabbitmq")


def test_the_guide_quotes_the_estimate(init):
    guide = Path(__file__).parents[2] / "docs/blue-green/getting-started.md"
    estimate = init("--server etcd").partition("Estimated")[2].partition(" Next:")[0]
    prod, staging = re.search(r"about (\S+) a month .* or (\S+) if", estimate).groups()
    text = f"about {staging} a month for this guide's staging cluster, or about {prod} with"
    assert text in guide.read_text()


def test_the_estimate_names_the_cost_of_snapshots(init):
    assert "Snapshots add $2 to $11 a month" in init("--server etcd")
