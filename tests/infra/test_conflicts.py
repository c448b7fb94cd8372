"""Tests which resources the services in one CDK app may share, and which are rejected as
conflicts.

``refuse_conflicts`` raises an error for a conflict, so a bare call checks that there is none.
``VPC``, ``BALANCER``, ``GROUPS`` (target groups), ``LISTENERS`` and ``PRODUCTION`` (only the
production listener) are sets of ``[adopt]`` keys.
"""

from pathlib import Path
from typing import Any

import pytest

from infra.app import main, refuse_conflicts
from quorumshift.config import load
from quorumshift.domain.errors import InvalidConfiguration
from tests.config.files import PLAIN_HTTP_TOML
from tests.config.sample_keys import ALL, BALANCER, GROUPS, LISTENERS, PRODUCTION, VPC
from tests.synthesized import ADOPT, ETCD, SNAKETRON


def get_conflict_error(
    tmp_path: Path, first_overrides: dict[str, Any], second_overrides: dict[str, Any]
) -> str:
    """Check that two minimal services with these overrides conflict, and return the error
    message."""
    configurations = []
    for number, overrides in enumerate((first_overrides, second_overrides)):
        path = tmp_path / f"{number}.toml"
        path.write_text(f'[service]\nname = "service-{number}"\n{PLAIN_HTTP_TOML}')
        configurations.append((path, load(path, overrides)))
    with pytest.raises(InvalidConfiguration) as caught:
        refuse_conflicts(configurations)
    message = str(caught.value)
    assert message.startswith(f"{tmp_path / '1.toml'}: ")
    assert f"is also used in {tmp_path / '0.toml'}. " in message
    return message


def prefix_adopt_keys(keys: dict[str, Any]) -> dict[str, Any]:
    return {f"adopt.{name}": value for name, value in keys.items()}


def test_example_services_do_not_conflict() -> None:
    refuse_conflicts([(path, load(path)) for path in (SNAKETRON, ETCD, ADOPT)])


@pytest.mark.parametrize(
    ("overrides", "says"),
    [
        ({"service.name": "same"}, 'service.name "same"'),
        ({"names.family": "same"}, 'names.family "same"'),
        ({"names.application": "same"}, 'names.application "same"'),
        ({"names.topic": "same"}, 'names.topic "same"'),
        ({"names.cluster": "same"}, "or set adopt.cluster = true"),
        ({"names.service": "same"}, 'names.service "same"'),
        (
            prefix_adopt_keys({**VPC, **BALANCER}) | {"discovery.cloud_map": "shop.internal"},
            'discovery.cloud_map "shop.internal in vpc-',
        ),
        (prefix_adopt_keys({**VPC, **BALANCER}), "Change the port in one of the files"),
        (
            prefix_adopt_keys({**VPC, **BALANCER, **GROUPS}),
            "Each service needs its own two target groups",
        ),
    ],
)
def test_two_services_cannot_share_a_resource(
    tmp_path: Path, overrides: dict[str, Any], says: str
) -> None:
    assert says in get_conflict_error(tmp_path, overrides, overrides)


def test_two_codedeploy_services_cannot_share_a_listener(tmp_path: Path) -> None:
    one = prefix_adopt_keys({**VPC, **BALANCER, **GROUPS, **LISTENERS})
    swapped = {name: f"{value[:-1]}0" for name, value in GROUPS.items()}  # other target groups
    other = prefix_adopt_keys({**VPC, **BALANCER, **swapped, **PRODUCTION}) | {
        "load_balancer.listener_port": 1,
        "load_balancer.test_listener_port": 2,
    }
    assert "Each service needs its own two listeners" in get_conflict_error(tmp_path, one, other)


def test_two_ecs_engine_services_can_share_a_listener_if_rule_priorities_differ(
    tmp_path: Path,
) -> None:
    by_ecs = {"deployment.engine": "ecs", **prefix_adopt_keys({**VPC, **BALANCER, **LISTENERS})}
    assert "Change load_balancer.rule_priority" in get_conflict_error(tmp_path, by_ecs, by_ecs)
    path = tmp_path / "quorumshift.toml"
    path.write_text(f'[service]\nname = "another"\n{PLAIN_HTTP_TOML}')
    second = {**by_ecs, "load_balancer.rule_priority": 2, "names.cluster": "another"}
    refuse_conflicts([(ETCD, load(ETCD, by_ecs)), (path, load(path, second))])


def test_two_services_can_share_a_cluster_and_a_network(tmp_path: Path) -> None:
    path = tmp_path / "quorumshift.toml"
    path.write_text(f'[service]\nname = "another"\n{PLAIN_HTTP_TOML}')
    shared = {
        "names.cluster": "sample-cluster",
        **prefix_adopt_keys({**VPC, **BALANCER, "cluster": True}),
    }
    refuse_conflicts([(ETCD, load(ETCD)), (path, load(path, shared))])


def test_app_reports_a_conflict_and_exits_before_writing_any_output(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as ended:
        main(["--config", str(ETCD), "--config", str(ETCD), "--output", str(tmp_path / "out")])
    assert ended.value.code == 2
    assert 'service.name "' in capsys.readouterr().err
    assert not (tmp_path / "out").exists()


def test_two_services_cannot_adopt_the_same_target_group(tmp_path: Path) -> None:
    assert get_conflict_error(tmp_path, prefix_adopt_keys(ALL), prefix_adopt_keys(ALL))
