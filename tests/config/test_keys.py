"""Tests that a new server kind or engine can add configuration keys from its own package.

The tests register a made-up server kind and engine, both called ``toy``.
"""

import sys
from collections.abc import Mapping
from dataclasses import dataclass, replace
from types import SimpleNamespace

import pytest

from quorumshift import registry
from quorumshift.config import Configuration, Deployment, Raft, Service, checked, load
from quorumshift.config.keys import FIXED, OPTIONAL_SECRET, ConfigExtension, key, keyword, one_of
from quorumshift.config.reading import load_raft
from quorumshift.config.settings import RESOURCE_FIELDS, Settings
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.servers.base import ServerKind
from tests.config.files import MINIMAL_TOML, load_expecting_error
from tests.docs import reference
from tests.sample import SETTINGS

TOY_SERVER_TOML = (
    MINIMAL_TOML + '[raft]\ndialect = "Toy"\n[raft.toy]\nsize = "Large"\nweights = { b = 2 }\n'
)
TOY_SERVER_AND_ENGINE_TOML = TOY_SERVER_TOML + '[deployment]\nengine = "toy"\ntoy.pause = 1.5\n'


@dataclass(frozen=True)
class Groups:
    """``[raft.toy]``: the toy's groups."""

    size: str = key("small", effect=FIXED, **one_of(("small", "medium", "large")))
    """How big they are."""
    weights: Mapping[str, int] = keyword({"a": 1})
    """Group → weight."""
    token: str = key("", **OPTIONAL_SECRET)
    """Signs in."""


@dataclass(frozen=True)
class Pace:
    """``[deployment.toy]``: the toy's pace."""

    pause: float = key(1.0, least=0, most=9)
    """Between two tasks."""


def check_size(configuration, origin):
    if configuration.raft.options.size == "large" and configuration.service.desired_count > 3:
        origin.refuse("raft.toy.size", "is too large for so many tasks")


class ToyKind(ServerKind):
    full_capabilities = Capabilities("toy", 1, leadership_transfer=True, removal=True)
    # Its own table, the shared keys that it supports, its defaults, and its validator.
    own_keys = ConfigExtension(Groups, {"raft.tls": "a reason"}, {"raft.port": 2181}, check_size)


TOY_ENGINE = SimpleNamespace(
    own_keys=ConfigExtension(Pace, defaults={"deployment.config": "one-by-one"})
)


@pytest.fixture(autouse=True)
def toys(monkeypatch):
    monkeypatch.setitem(sys.modules, "toy", SimpleNamespace(KIND=ToyKind(), ENGINE=TOY_ENGINE))
    monkeypatch.setitem(registry.SERVERS, "toy", "toy")
    monkeypatch.setitem(registry.ENGINES, "toy", "toy")


def test_the_tables_and_defaults_of_a_new_server_kind_and_engine_reach_the_functions(write):
    resources = {name: getattr(SETTINGS, name) for name in RESOURCE_FIELDS}
    settings = Settings.read(
        Settings.of(checked(load(write(TOY_SERVER_AND_ENGINE_TOML))), **resources).environment()
    )
    assert settings.raft_options == Groups("large", weights={"b": 2})
    assert settings.engine_options == Pace(1.5)
    assert (settings.raft_port, settings.deployment_config) == (2181, "one-by-one")
    assert (
        load_raft(write(TOY_SERVER_AND_ENGINE_TOML)) == load(write(TOY_SERVER_AND_ENGINE_TOML)).raft
    )
    assert (
        load(
            write(TOY_SERVER_AND_ENGINE_TOML), {"raft.port": 7, "raft.tls": "verify-full"}
        ).raft.port
        == 7
    )


@pytest.mark.guard
def test_the_tables_of_a_new_server_kind_and_engine_are_in_the_reference_page():
    page = reference.render_configuration_page()
    assert (
        '- `size` (default `"small"`; small, medium or large; *fixed*): How big they are.' in page
    )
    assert page.index("## `[deployment]`") < page.index("## `[deployment.toy]`")


@pytest.mark.parametrize(
    ("keys", "error"),
    [
        ({"raft.toy.size": "huge"}, 'must be small, medium or large, not "huge"'),
        ({"raft.toy.colour": "red"}, "Valid keys in [raft.toy]: size, weights, token"),
        ({"raft.toy": 1}, "must be a table"),
        # A hyphen and six characters look like the suffix of a secret's ARN.
        ({"raft.toy.token": "my-secret"}, "must be the secret's complete ARN"),
        ({"raft.toy.weights": {"a": "b"}}, "raft.toy.weights.a must be an integer"),
        ({"service.desired_count": 5}, ":6: raft.toy.size is too large"),
        ({"raft.dialect": "etcd"}, ':5: raft.toy requires raft.dialect = "toy"'),
        ({"raft.dialect": "zab"}, " or toy"),  # ends the list of valid dialects
        ({"raft.http.status": "/"}, 'requires raft.dialect = "http"'),
        ({"raft.grpc": True}, 'requires raft.dialect = "etcd"'),
        ({"raft.secret": "nodes"}, 'requires raft.dialect = "etcd" or "http"'),
        ({"deployment.bake_minutes": 1}, 'requires deployment.engine = "ecs"'),
        ({"deployment.engine": "ecs"}, 'deployment.toy requires deployment.engine = "toy"'),
    ],
)
def test_a_new_server_kind_and_engine_validate_their_keys_and_reject_other_keys(write, keys, error):
    assert error in load_expecting_error(write(TOY_SERVER_AND_ENGINE_TOML), keys)


def test_server_options_built_in_python_are_validated_too(write):
    found = load(write(TOY_SERVER_TOML))
    with pytest.raises(InvalidConfiguration, match="size must be small"):
        checked(replace(found, raft=replace(found.raft, options=Groups("huge"))))


@pytest.mark.parametrize(
    "raft",
    [
        {},
        {"lock_minutes": 360},
        {"dialect": "consul"},
        {"dialect": "consul", "without": ()},
    ],
)
@pytest.mark.guard
def test_a_rolling_configuration_built_in_python_equals_the_one_loaded_from_a_file(tmp_path, raft):
    keys = {f"raft.{key}": [*one] if key == "without" else one for key, one in raft.items()}
    file = tmp_path / "quorumshift.toml"
    file.write_text('format = 4\n[service]\nname = "orders"\n[deployment]\nengine = "rolling"\n')
    built = Configuration(
        Service("orders", clients=()), raft=Raft(**raft), deployment=Deployment(engine="rolling")
    )
    assert checked(built) == load(file, keys)
