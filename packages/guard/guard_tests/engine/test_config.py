"""Tests the validation of configurations with ``engine = "rolling"``.

The base file adopts one etcd service named ``ledger``. ``load`` applies overrides by dotted key.
"""

from dataclasses import replace

import pytest

from guard_tests.simulations.configuration_files import ONE_SERVICE
from quorumshift import registry
from quorumshift.config import checked, load
from quorumshift.domain.errors import InvalidConfiguration
from tests.config.files import load_expecting_error
from tests.servers.http.admin_api import EXAMPLES

PER_NODE = {"cluster.services": ["n1", "n2", "n3"]}
RANGES = ["10.0.0.0/16"]
GROUP = f"arn:aws:elasticloadbalancing:us-east-1:111122223333:targetgroup/a/{'a' * 16}"


@pytest.fixture
def file(tmp_path):
    (path := tmp_path / "quorumshift.toml").write_text(ONE_SERVICE)
    return path


@pytest.mark.parametrize(
    "keys",
    [
        {},
        PER_NODE,
        PER_NODE | {"names.service": "n1", "cluster.membership": "managed", "raft.voters": "odd"},
        {"adopt.service": False, "adopt.tasks_security_group": "", "adopt.vpc_ranges": RANGES},
        {"alarms.own": list("abcde"), "service.name": "internal-db"},
    ],
)
def test_rolling_configuration_is_valid_without_load_balancer_settings(file, keys, caplog):
    assert checked(load(file, keys)) == load(file, keys)
    assert not caplog.records  # no warnings


@pytest.mark.parametrize(
    ("key", "value", "beside", "says"),
    [
        ("deployment.config", "all-at-once", {}, "don't shift traffic"),
        ("deployment.termination_wait_minutes", 5, {}, "as soon as it is unlocked"),
        ("raft.snapshot_daily", True, {}, "requires raft.snapshot_days"),
        ("raft.bake_before_majority", True, {}, "before-handover"),
        ("load_balancer.plain_http", True, {}, "doesn't use a load balancer"),
        ("adopt.blue_target_group", GROUP, {}, "doesn't use a load balancer"),
        ("adopt.vpc_ranges", RANGES, {}, "control access to the tasks"),
        (
            "adopt.other_roles",
            ["arn:aws:iam::111122223333:role/a"],
            {},
            "requires cluster.services",
        ),
        ("trial.requests", 10, {}, "no test traffic"),
        ("alarms.failed_percent", 1, {}, "only alarms.own"),
        ("names.application", "shop", {}, "CodeDeploy"),
        ("raft.voters", "odd", PER_NODE, "with static membership"),
        ("raft.bootstrap_port", 7, PER_NODE | {"cluster.membership": "static"}, "new member IDs"),
        ("deployment.deadline_minutes", 721, {}, "at most 720"),
        # 180 is the default deadline.
        ("deployment.node_minutes", 181, {}, "at most deployment.deadline_minutes (180)"),
        ("raft.reconcile", False, {}, "must be true"),
        ("cluster.membership", "static", {}, "requires cluster.services"),
        ("cluster.services", ["n1", "n2"], {}, "but lists 2"),
        ("cluster.services", ["n1", "n2", "other/n3"], {}, "an ECS service name"),
        ("cluster.services", ["n1", "n2", "n1"], {}, "n1"),  # a duplicate
        (
            "cluster.services",
            ["n1", "n2", "n3"],
            {"adopt.service": False},
            "requires adopt.service",
        ),
        # The names can total at most 1,200 characters.
        ("cluster.services", [one * 255 for one in "abcde"], {"service.desired_count": 5}, "1,200"),
        ("names.service", "n4", PER_NODE, "one of cluster.services"),
    ],
)
def test_invalid_setting_is_rejected_with_its_key_and_the_reason(file, key, value, beside, says):
    error = load_expecting_error(file, {key: value, **beside})
    assert error.startswith(key)
    assert says in error


@pytest.mark.parametrize("name", ["consul", "rqlite", "vault"])
def test_read_only_admin_api_requires_static_membership(file, name):
    file.write_text(ONE_SERVICE + (EXAMPLES / f"{name}.toml").read_text())
    keys = PER_NODE | {"raft.without": ["transfer"]}
    assert load(file, keys).membership == "static"
    assert "requires static membership" in load_expecting_error(
        file, keys | {"cluster.membership": "managed"}
    )
    assert "requires static membership" in load_expecting_error(file)


def test_admin_api_without_leadership_transfer_must_list_it_in_raft_without(file):
    file.write_text(ONE_SERVICE + (EXAMPLES / "vault.toml").read_text())
    assert 'add "transfer" to raft.without' in load_expecting_error(file, PER_NODE)


def test_dialect_that_cannot_remove_members_requires_static_membership(file, monkeypatch):
    kind = registry.server_kind("etcd")
    monkeypatch.setattr(kind, "full_capabilities", replace(kind.full_capabilities, removal=False))
    assert load(file, PER_NODE).membership == "static"
    assert 'raft.dialect "etcd" does not support membership changes' in load_expecting_error(file)


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ({"notifications.topic": "arn:aws:sns:us-east-1:111122223333:alerts"}, "not the ARN"),
        ({"notifications.topic": "alerts.fifo"}, "a standard SNS topic"),
        ({"notifications.topic": "ledger-deployments"}, "the topic that the guard created"),
        (
            {"notifications.email": "ada@example.com"},
            "doesn't manage your topic or its subscribers",
        ),
    ],
)
def test_invalid_settings_for_an_existing_sns_topic_are_rejected(file, keys, said):
    with pytest.raises(InvalidConfiguration, match=said):
        load(file, {"notifications.topic": "alerts"} | keys)
