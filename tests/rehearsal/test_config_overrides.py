"""Tests the configuration overrides that let a production service be rehearsed locally.

For example, ``build_greenfield_overrides`` clears ``[adopt]``, so that the rehearsal creates the
resources that already exist in production.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.config import Adopt, load
from quorumshift_rehearsal.greenfield import build_greenfield_overrides
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.synthesis import ROOT
from tests.config.sample_keys import ALL, CERTIFICATE

pytestmark = pytest.mark.extended

ADOPT = ROOT / "examples" / "adopt" / "quorumshift.toml"
ETCD = ROOT / "examples" / "http" / "quorumshift.toml"


def make_options(configuration: Path) -> Options:
    return Options(nodes=3, rate=1, writes=50, speed=60, fault=None, configuration=configuration)


def test_greenfield_overrides_clear_every_adopt_key() -> None:
    everything = {f"adopt.{name}": value for name, value in ALL.items()}
    everything["adopt.secrets"] = {"TOKEN": "prod/token"}
    everything["discovery.cloud_map"] = ""
    described = load(ETCD, everything)
    assert all(getattr(described.adopt, name) for name in ALL)
    assert load(ETCD, {**everything, **build_greenfield_overrides(described)}).adopt == Adopt()


def test_rehearsal_keeps_resource_names_and_replaces_adopted_secrets() -> None:
    plain, rehearsed = load(ADOPT), load(ADOPT, make_options(ADOPT).overrides)
    assert rehearsed.adopt == Adopt()
    assert rehearsed.names == plain.names
    # The example adopts this one secret. Its replacement gets a numbered name.
    assert rehearsed.service.secrets == {"SNAKETRON_JWT_SECRET": "adopted-1"}
    assert make_options(ADOPT).adopts


def test_https_listener_is_rehearsed_as_http_on_an_unprivileged_port(tmp_path: Path) -> None:
    described = tmp_path / "quorumshift.toml"
    text = ETCD.read_text().replace("listener_port = 8080", "listener_port = 443", 1)
    plain = "plain_http = true"
    named = f'certificate = "{CERTIFICATE}"\nhost = "a.example.com"'
    described.write_text(text.replace(plain, named))
    plainly = load(described, make_options(described).overrides).load_balancer
    assert (plainly.scheme, plainly.certificate) == ("http", "")
    # A privileged port moves up by 8000. The example's test port is unchanged.
    assert (plainly.listener_port, plainly.test_listener_port) == (8443, 9090)


def test_rehearsal_turns_off_raft_tls_and_credentials(tmp_path: Path) -> None:
    described = tmp_path / "quorumshift.toml"
    secured = '[raft]\ntls = "verify-full"\ntls_name = "etcd"\nsecret = "etcd"'
    described.write_text(ETCD.read_text().replace("[raft]", secured, 1))
    raft = load(described, make_options(described).overrides).raft
    assert (raft.tls, raft.tls_name, raft.secret) == ("off", "", "")


def test_rehearsal_drops_the_teams_own_alarms(tmp_path: Path) -> None:
    described = tmp_path / "quorumshift.toml"
    described.write_text(ETCD.read_text() + '\n[alarms]\nown = ["orders-errors"]\n')
    assert load(described).alarms.own == ("orders-errors",)
    assert load(described, make_options(described).overrides).alarms.own == ()


def test_engine_and_strategy_options_override_the_configuration_file(tmp_path: Path) -> None:
    cli_options = replace(make_options(ETCD), engine="ecs", strategy="canary:10%/5m")
    for described in (
        load(ETCD, cli_options.overrides),
        load(cli_options.write_effective_config(tmp_path)),  # for the other verbs
    ):
        assert described.deployment.engine == "ecs"
        assert described.deployment.config == "canary:10%/5m"
    as_the_file_says = replace(
        cli_options, engine="codedeploy", strategy=load(ETCD).deployment.config
    )
    assert as_the_file_says.overrides == {}
    assert as_the_file_says.write_effective_config(tmp_path) == ETCD


def test_config_file_written_for_other_commands_includes_the_overrides(tmp_path: Path) -> None:
    """The original file has HTTPS listeners, and a rehearsal uses HTTP."""
    rehearsed = make_options(ROOT / "quorumshift.toml")
    written = load(rehearsed.write_effective_config(tmp_path))
    assert written == load(rehearsed.configuration, rehearsed.overrides)
    assert written.load_balancer.scheme == "http"


def test_sample_that_adopts_nothing_needs_no_overrides() -> None:
    assert make_options(ETCD).overrides == {}
    assert not make_options(ETCD).adopts


def test_rehearsal_skips_checks_that_cannot_run_locally(tmp_path: Path) -> None:
    """``prices`` is given local code, and the sample service serves ``/kv`` but not ``/cart``."""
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
    asked = replace(make_options(described), functions=(("prices", described),))
    found = load(described, asked.overrides).checks
    assert [check.name for check in found] == ["prices", "data"]
    assert found[0].function == "prices"
    assert asked.skipped_checks_message.startswith(
        "skipping [[checks]] that can't run locally: smoke, cart. "
    )
    assert make_options(ETCD).skipped_checks_message == ""
    apart = 'health_path = "/health"\nhealth_port = 3001'
    described.write_text(described.read_text().replace('health_path = "/health"', apart, 1))
    assert load(described).service.trial == ""
    assert [check.name for check in load(described, asked.overrides).checks] == ["prices", "data"]
