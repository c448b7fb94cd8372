"""Tests validation of the ``[adopt]`` table, which lists existing AWS resources to reuse.

The constants from sample_keys.py are groups of its keys. ``TRAFFIC`` adopts the VPC, load balancer,
target groups and both listeners, and ``ALL`` adds the ECS cluster and service.
"""

import json
from pathlib import Path
from typing import Any

import pytest

from quorumshift.config import load
from tests.config import files
from tests.config.sample_keys import (
    ALL,
    BALANCER,
    ELB_ARN_PREFIX,
    GROUPS,
    PRODUCTION,
    PUBLIC,
    TRAFFIC,
    VPC,
)


@pytest.fixture
def write(tmp_path: Path) -> Any:
    """Return a function that writes a file with ``keys`` in ``[adopt]``, and returns its path.

    ``before`` and ``secrets`` are TOML text to put before and after that table.
    """

    def write(keys: dict[str, Any], before: str = "", secrets: str = "") -> Path:
        lines = [f"{name} = {json.dumps(value)}" for name, value in keys.items()]
        path = tmp_path / "quorumshift.toml"
        head = f'[service]\nname = "orders"\n{before}[adopt]\n'
        text = head + "\n".join(lines) + "\n" + secrets
        if "[load_balancer]" not in text:
            text += "\n[load_balancer]\nplain_http = true\n"
        path.write_text(text, encoding="utf-8")
        return path

    return write


def load_expecting_error(path: Path) -> str:
    return files.load_expecting_error(path, {"format": 3})


def omit_keys(keys: dict[str, Any], *names: str) -> dict[str, Any]:
    return {name: value for name, value in keys.items() if name not in names}


@pytest.mark.parametrize(
    "keys",
    [
        {"cluster": True},
        {**VPC, **PUBLIC},
        {**VPC, **PUBLIC, "tasks_security_group": "sg-1a1b2c3d"},
        {**VPC, **BALANCER},
        {**VPC, **BALANCER, "outgoing_addresses": ["203.0.113.7"]},
        {**VPC, **BALANCER, **GROUPS},
        {**VPC, **BALANCER, **GROUPS, **PRODUCTION},
        TRAFFIC,
        omit_keys(ALL, "task_role", "functions_security_group"),
        ALL,
    ],
)
def test_valid_combinations_of_adopt_keys_are_loaded(write: Any, keys: dict[str, Any]) -> None:
    adopt = load(write(keys)).adopt
    for name, value in keys.items():
        assert getattr(adopt, name) == (tuple(value) if isinstance(value, list) else value)


@pytest.mark.parametrize(
    ("keys", "at", "says"),
    [
        (omit_keys({**VPC, **PUBLIC}, "vpc"), "private_subnets", ["requires adopt.vpc, which is"]),
        (
            omit_keys({**VPC, **PUBLIC}, "private_subnets"),
            "",
            ["adopt.private_subnets must list at least two"],
        ),
        (
            {**VPC, **PUBLIC, "private_subnets": ["subnet-0a1b2c3d"]},
            "private_subnets",
            ["at least two subnets", "zone"],
        ),
        (
            omit_keys({**VPC, **PUBLIC}, "public_subnets"),
            "",
            ["adopt.public_subnets must list at least two"],
        ),
        (
            omit_keys({**VPC, **PUBLIC}, "outgoing_addresses"),
            "",
            ["adopt.outgoing_addresses is missing", "NAT"],
        ),
        ({**VPC, **PUBLIC, **BALANCER}, "public_subnets", ["Remove the key"]),
        (BALANCER, "load_balancer", ["requires adopt.vpc"]),
        (
            {**VPC, "load_balancer": BALANCER["load_balancer"]},
            "load_balancer",
            ["adopt.load_balancer_dns_name and adopt.load_balancer_security_group", "are missing"],
        ),
        (
            {**VPC, **PUBLIC, "load_balancer_security_group": "sg-0a1b2c3d"},
            "load_balancer_security_group",
            ["requires adopt.load_balancer,"],
        ),
        (omit_keys(TRAFFIC, "green_target_group"), "blue_target_group", ["green_target_group"]),
        (omit_keys(TRAFFIC, *GROUPS), "production_listener", ["requires adopt.blue_target_group"]),
        (omit_keys(TRAFFIC, "production_listener"), "test_listener", ["adopt.production_listener"]),
        (
            {**TRAFFIC, "test_listener": TRAFFIC["production_listener"]},
            "test_listener",
            ["must differ from adopt.production_listener"],
        ),
        (
            {**TRAFFIC, "green_target_group": TRAFFIC["blue_target_group"]},
            "green_target_group",
            ["must differ from adopt.blue_target_group"],
        ),
        (
            {
                **TRAFFIC,
                "load_balancer": f"{ELB_ARN_PREFIX}:loadbalancer/app/other/0123456789abcdef",
            },
            "production_listener",
            ["must be a listener on", "app/other"],
        ),
        (omit_keys(ALL, "cluster"), "service", ["requires adopt.cluster,"]),
        (
            omit_keys(ALL, "tasks_security_group"),
            "service",
            ["requires adopt.tasks_security_group,"],
        ),
        (omit_keys(ALL, "execution_role"), "service", ["requires adopt.execution_role,"]),
        (omit_keys(ALL, "test_listener"), "service", ["requires adopt.test_listener,"]),
        (omit_keys(ALL, "service"), "task_role", ["requires adopt.service,"]),
        ({"vpc": "my-vpc"}, "vpc", ["an ID such as vpc-0123abcd", '"my-vpc"']),
        ({**VPC, "private_subnets": "subnet-0a1b2c3d"}, "private_subnets", ["a list of strings"]),
        (
            {**VPC, "private_subnets": [7]},
            "private_subnets",
            ["Each item must be an ID", "invalid item, 7"],
        ),
        (
            {**VPC, "private_subnets": ["x"]},
            "private_subnets",
            ["an ID such as subnet-", 'invalid item, "x"'],
        ),
        (
            {**VPC, "private_subnets": ["subnet-0a1b2c3d"] * 2},
            "private_subnets",
            ['lists "subnet-0a1b2c3d" more than once'],
        ),
    ],
)
def test_missing_or_invalid_adopt_keys_are_reported_at_the_relevant_line(
    write: Any, keys: dict[str, Any], at: str, says: list[str]
) -> None:
    """``at`` is the key that the error points to, or empty for the ``[adopt]`` header on line 3."""
    path = write(keys)
    message = load_expecting_error(path)
    line = 3 + (list(keys).index(at) + 1 if at else 0)
    assert message.startswith(f"{path}:{line}: adopt.{at}")
    for words in says:
        assert words in message


def test_bake_minutes_requires_the_ecs_engine_and_must_fit_the_deployment_deadline(
    write: Any,
) -> None:
    """The default deadline is 180 minutes."""
    bakes = "[deployment]\nbake_minutes = 100\n"
    assert "deployment.bake_minutes requires deployment.engine" in load_expecting_error(
        write({}, before=bakes)
    )
    by_ecs = f'{bakes}engine = "ecs"\n'
    assert load(write({}, before=by_ecs)).deployment.bake_minutes == 100
    late = f"{by_ecs}termination_wait_minutes = 80\n"
    said = load_expecting_error(write({}, before=late))
    # 100 + 80, plus 9 for the default traffic shift.
    assert "must be more than 189, not 180" in said
    assert "keep running for 180 minutes (termination_wait_minutes and bake_minutes)" in said


def test_only_the_ecs_engine_can_adopt_a_listener_without_target_groups(write: Any) -> None:
    by_ecs = '[deployment]\nengine = "ecs"\n'
    keys = {**VPC, **BALANCER, **PRODUCTION}
    assert load(write(keys, before=by_ecs)).adopt.production_listener
    assert "adopt.production_listener requires adopt.blue_target_group" in load_expecting_error(
        write(keys)
    )


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_deployments_do_not_attach_hooks_to_a_service_that_the_stack_creates(
    write: Any, engine: str
) -> None:
    """The stack already configures that service's hooks."""
    assert not load(write({}, before=f'[deployment]\nengine = "{engine}"\n')).layout.brings_hooks


def test_adopting_with_the_ecs_engine_requires_target_groups_and_allows_hook_roles(
    write: Any,
) -> None:
    by_ecs = '[deployment]\nengine = "ecs"\n'
    keys = {**ALL, "hook_roles": ["arn:aws:iam::123456789012:role/hooks"]}
    found = load(write(keys, before=by_ecs))
    # The stack doesn't create this service, so each deployment attaches the hooks.
    assert (found.adopted_from_ecs, found.layout.brings_hooks, found.created_for_ecs) == (
        True,
        True,
        False,
    )
    assert "adopt.hook_roles requires deployment.engine" in load_expecting_error(write(keys))
    fewer = omit_keys(omit_keys(ALL, "blue_target_group"), "green_target_group")
    assert "requires adopt.blue_target_group" in load_expecting_error(write(fewer, before=by_ecs))


def test_moved_from_codedeploy_needs_the_ecs_engine_and_adopted_listeners_target_groups(
    write: Any,
) -> None:
    moved = "[deployment]\nmoved_from_codedeploy = true\n"
    assert "moved_from_codedeploy requires deployment.engine" in load_expecting_error(
        write({}, before=moved)
    )
    by_ecs = f'{moved}engine = "ecs"\n'
    assert load(write(ALL, before=by_ecs)).adopt.service
    keys = {**VPC, **BALANCER, **PRODUCTION}
    assert "requires adopt.blue_target_group" in load_expecting_error(write(keys, before=by_ecs))


def test_scaling_cannot_be_enabled_for_an_adopted_service(write: Any) -> None:
    path = write(ALL, before="[scaling]\nenabled = true\n")
    assert load_expecting_error(path).startswith(
        f"{path}:4: scaling.enabled must be false with adopt.service"
    )


def test_an_adopted_secret_is_split_into_its_name_or_arn_and_an_optional_json_key(
    write: Any,
) -> None:
    arn = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:prod/keys-a1B2c3"
    secrets = f'[adopt.secrets]\nA = "prod/jwt"\nB = "prod/keys#jwt.main"\nC = "{arn}#jwt"\n'
    adopt = load(write({}, secrets=secrets)).adopt
    assert [adopt.secret(variable) for variable in "ABC"] == [
        ("prod/jwt", ""),
        ("prod/keys", "jwt.main"),
        (arn, "jwt"),
    ]


@pytest.mark.parametrize(
    ("before", "value", "says"),
    [
        ("secrets = { KEY = 'api-key' }\n", "prod/key", "is also set in [service.secrets]"),
        ("environment = { KEY = '' }\n", "prod/key", "is also set in [service.environment]"),
        (
            "[database]\nsecret = 's'\nenvironment = { KEY = 'host' }\n",
            "prod/key",
            "is also set in [database.environment]",
        ),
        ("", "my-secret#key", "complete ARN"),
        ("", "prod/key#", "a secret name or ARN"),
        ("", "", "a secret name or ARN"),
    ],
)
def test_an_adopted_secret_with_a_duplicate_variable_or_an_unusable_name_is_rejected(
    write: Any, before: str, value: str, says: str
) -> None:
    """``my-secret`` ends in a hyphen and six characters, like the suffix of a secret's ARN."""
    path = write({}, before=before, secrets=f'[adopt.secrets]\nKEY = "{value}"\n')
    message = load_expecting_error(path)
    assert "adopt.secrets.KEY" in message
    assert says in message


HTTPS_TABLE = (
    "[load_balancer]\n"
    'certificate = "arn:aws:acm:us-east-1:123456789012:certificate/'
    '5f0c6e52-93f5-4f0e-9d55-3c1c8f0b7a21"\nhost = "play.example.com"\n'
)


def test_adopted_listeners_default_to_https_and_require_a_host_but_no_certificate(
    write: Any,
) -> None:
    named = load(write(TRAFFIC, before='[load_balancer]\nhost = "play.example.com"\n'))
    assert named.load_balancer.scheme == "https"
    assert "load_balancer.host is missing" in load_expecting_error(
        write(TRAFFIC, before="[load_balancer]\nlistener_port = 443\n")
    )
    assert "both listeners are adopted" in load_expecting_error(write(TRAFFIC, before=HTTPS_TABLE))


def test_a_certificate_is_required_if_the_stack_creates_the_test_listener(write: Any) -> None:
    keys = omit_keys(TRAFFIC, "test_listener")
    assert load(write(keys, before=HTTPS_TABLE)).load_balancer.scheme == "https"
    bare = write(keys, before='[load_balancer]\nhost = "play.example.com"\n')
    assert "load_balancer.certificate is missing" in load_expecting_error(bare)


def test_an_https_test_listener_may_use_port_80_on_an_adopted_load_balancer(write: Any) -> None:
    file = write(
        omit_keys(TRAFFIC, "test_listener"), before=f"{HTTPS_TABLE}test_listener_port = 80\n"
    )
    assert load(file).load_balancer.test_listener_port == 80
