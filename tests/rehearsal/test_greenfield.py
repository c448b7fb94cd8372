"""A service that adopts is rehearsed as one for which everything is made."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.config import Adopt, load
from quorumshift_rehearsal.greenfield import greenfield
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.synthesis import ROOT
from tests.config.sample_keys import ALL, CERTIFICATE

pytestmark = pytest.mark.extended

ADOPT = ROOT / "examples" / "adopt" / "quorumshift.toml"
ETCD = ROOT / "examples" / "http" / "quorumshift.toml"


def options(configuration: Path) -> Options:
    return Options(nodes=3, rate=1, writes=50, speed=60, fault=None, configuration=configuration)


def test_nothing_that_can_be_adopted_is_left() -> None:
    everything = {f"adopt.{name}": value for name, value in ALL.items()}
    everything["adopt.secrets"] = {"TOKEN": "prod/token"}
    everything["discovery.cloud_map"] = ""
    described = load(ETCD, everything)
    assert all(getattr(described.adopt, name) for name in ALL)
    assert load(ETCD, {**everything, **greenfield(described)}).adopt == Adopt()


def test_names_and_variables_stay_and_secrets_are_made() -> None:
    plain, rehearsed = load(ADOPT), load(ADOPT, options(ADOPT).overrides)
    assert rehearsed.adopt == Adopt()
    assert rehearsed.names == plain.names
    assert rehearsed.service.secrets == {"SNAKETRON_JWT_SECRET": "adopted-1"}
    assert options(ADOPT).adopts


def test_listeners_speak_http_on_ports_that_anybody_may_open(tmp_path: Path) -> None:
    described = tmp_path / "quorumshift.toml"
    text = ETCD.read_text().replace("listener_port = 8080", "listener_port = 443", 1)
    plain = "plain_http = true"
    named = f'certificate = "{CERTIFICATE}"\nhost = "a.example.com"'
    described.write_text(text.replace(plain, named))
    plainly = load(described, options(described).overrides).load_balancer
    assert (plainly.scheme, plainly.certificate) == ("http", "")
    assert (plainly.listener_port, plainly.test_listener_port) == (8443, 9090)


def test_the_samples_etcds_are_asked_in_plain_http(tmp_path: Path) -> None:
    described = tmp_path / "quorumshift.toml"
    secured = '[raft]\ntls = "verify-full"\ntls_name = "etcd"\nsecret = "etcd"'
    described.write_text(ETCD.read_text().replace("[raft]", secured, 1))
    raft = load(described, options(described).overrides).raft
    assert (raft.tls, raft.tls_name, raft.secret) == ("off", "", "")


def test_alarms_that_are_not_on_this_machine_watch_nothing(tmp_path: Path) -> None:
    described = tmp_path / "quorumshift.toml"
    described.write_text(ETCD.read_text() + '\n[alarms]\nown = ["orders-errors"]\n')
    assert load(described).alarms.own == ("orders-errors",)
    assert load(described, options(described).overrides).alarms.own == ()


def test_the_command_line_says_who_deploys_and_how(tmp_path: Path) -> None:
    said = replace(options(ETCD), engine="ecs", strategy="canary:10%/5m")
    for described in (
        load(ETCD, said.overrides),
        load(said.described(tmp_path)),  # for the other verbs
    ):
        assert described.deployment.engine == "ecs"
        assert described.deployment.config == "canary:10%/5m"
    as_the_file_says = replace(said, engine="codedeploy", strategy=load(ETCD).deployment.config)
    assert as_the_file_says.overrides == {}
    assert as_the_file_says.described(tmp_path) == ETCD


def test_the_other_verbs_are_told_what_runs(tmp_path: Path) -> None:
    """The listeners of this file speak HTTPS, and those of a rehearsal HTTP."""
    rehearsed = options(ROOT / "quorumshift.toml")
    told = load(rehearsed.described(tmp_path))
    assert told == load(rehearsed.configuration, rehearsed.overrides)
    assert told.load_balancer.scheme == "http"


def test_a_service_that_adopts_nothing_is_rehearsed_as_it_stands() -> None:
    assert options(ETCD).overrides == {}
    assert not options(ETCD).adopts


def test_only_checks_that_can_be_asked_on_this_machine_are_asked(tmp_path: Path) -> None:
    described = tmp_path / "quorumshift.toml"
    prices = "arn:aws:lambda:eu-west-1:210987654321:function:prices:live"
    checks = {
        "smoke": 'function = "orders-smoke"',
        "prices": f'function = "{prices}"',
        "data": 'path = "/kv"',
        "cart": 'path = "/cart"',
    }
    tables = (f'\n[[checks]]\nname = "{name}"\n{what}\n' for name, what in checks.items())
    described.write_text(ETCD.read_text() + "".join(tables))
    asked = replace(options(described), functions=(("prices", described),))
    found = load(described, asked.overrides).checks
    assert [check.name for check in found] == ["prices", "data"]
    assert found[0].function == "prices"
    assert asked.left_out.startswith("skipping [[checks]] that can't run locally: smoke, cart. ")
    assert options(ETCD).left_out == ""
    apart = 'health_path = "/health"\nhealth_port = 3001'
    described.write_text(described.read_text().replace('health_path = "/health"', apart, 1))
    assert load(described).service.trial == ""
    assert [check.name for check in load(described, asked.overrides).checks] == ["prices", "data"]
