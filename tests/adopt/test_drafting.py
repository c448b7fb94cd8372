"""Tests the draft ``quorumshift.toml`` and the to-do list that are generated for a service.

A draft must load, describe the service as it was read from AWS, and guess nothing.

With the ``EXTERNAL`` controller, the service can't be adopted, so the draft describes a second
service alongside it. Only such a draft copies the variables, secrets and certificate.
"""

import tomllib
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

import pytest

from quorumshift import starter
from quorumshift.adapters.aws.load_balancer import Balancer, Listener, TargetGroup
from quorumshift.adopt.drafting import draft_running_service
from quorumshift.adopt.obstacles import list_to_dos
from quorumshift.adopt.running_service import RunningService, Safeguards, short_name
from quorumshift.config import Configuration, load
from quorumshift.domain.ecs.services import Capacity, NetworkPlacement, ServiceDescription, Target
from quorumshift.domain.ecs.task_definitions import Container, Definition
from quorumshift.names import HOOKS, Names

ARN = "arn:aws:elasticloadbalancing:eu-west-1:123456789012"
BALANCER = f"{ARN}:loadbalancer/app/orders/50dc6c495c0c9188"
LISTENER = f"{ARN}:listener/app/orders/50dc6c495c0c9188"
SECRET = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:orders/token-a1b2c3"
DEFINITION = Definition(
    family="orders-server",
    cpu=512,
    memory=1024,
    execution_role="arn:aws:iam::123456789012:role/starts",
    containers=(
        Container(
            name="server",
            image="123456789012.dkr.ecr.eu-west-1.amazonaws.com/shop/orders:v7",
            ports=(8000, 2379, 2380),
            environment={"MODE": "fast", "DB_PASSWORD": "hunter2", "DB": "postgres://a:b@c/d"},
            secrets={"TOKEN": f"{SECRET}:token::", "KEY": "/parameter/store"},
            stop_timeout=60,
        ),
    ),
)
OTHER_HEALTH_PORT = TargetGroup(health_path="/ready", health_port=8001)
CODEDEPLOY_SERVICE = RunningService(
    cluster="shop",
    service="orders",
    controller="CODE_DEPLOY",
    desired=5,
    definition=DEFINITION,
    target=Target(container="server", port=8000),
    ecs=ServiceDescription(capacity=(Capacity("FARGATE_SPOT", 1), Capacity("FARGATE", base=3))),
    vpc="vpc-0c1a5e0d2f4b6a798",
    subnets=("subnet-01f2e3d4c5b6a7980", "subnet-02f2e3d4c5b6a7980"),
    security_groups=("sg-0a1b2c3d4e5f60718",),
    target_group=TargetGroup(health_path="/ready", health_port=8000),
    balancer=Balancer(
        BALANCER,
        dns_name="orders-1.eu-west-1.elb.amazonaws.com",
        placement=NetworkPlacement(groups=("sg-0b1b2c3d4e5f60718",)),
    ),
    groups=(f"{ARN}:targetgroup/a/73e2d6bc24d8a067", f"{ARN}:targetgroup/b/0467ef3c8400ae65"),
    production=Listener(f"{LISTENER}/f2f7dc8efc522ab2", 80),
    test=Listener(f"{LISTENER}/f2f7dc8efc522ab3", 8080),
    application="shop",
    deployment_group="orders-group",
)


def serve(container: Container, port: int) -> dict[str, Any]:
    """Return the fields of a service whose only container is behind the load balancer."""
    return {
        "definition": replace(DEFINITION, containers=(container,)),
        "target": Target(container=container.name, port=port),
    }


def load_draft(text: str, folder: Path) -> Configuration:
    file = folder / "quorumshift.toml"
    file.write_text(text, encoding="utf-8")
    return load(file)


@pytest.mark.parametrize("name", ["orders", "a-very-long-name-of-25-cha"[:25], "x1"])
def test_draft_for_a_new_service_loads(name: str, tmp_path: Path) -> None:
    text = starter.build_files("http", name)[starter.CONFIGURATION].decode()
    assert load_draft(text, tmp_path).service.name == name


def test_a_service_under_codedeploy_is_adopted_as_it_is(tmp_path: Path) -> None:
    found = load_draft(draft_running_service(CODEDEPLOY_SERVICE), tmp_path)
    service, adopt, names = found.service, found.adopt, found.given_names
    assert (service.name, service.container, service.port) == ("orders", "server", 8000)
    assert (service.health, service.desired_count) == ((8000, "/ready"), 5)
    assert (service.cpu, service.memory, service.stop_timeout_seconds) == (512, 1024, 60)
    assert (service.capacity_providers, service.on_demand_base) == ({"FARGATE_SPOT": 1}, 3)
    assert (adopt.service, adopt.cluster, adopt.vpc) == (True, True, CODEDEPLOY_SERVICE.vpc)
    assert (adopt.blue_target_group, adopt.green_target_group) == CODEDEPLOY_SERVICE.groups
    assert adopt.production_listener.endswith("ab2")
    assert adopt.test_listener.endswith("ab3")
    assert (names.cluster, names.service, names.family) == ("shop", "orders", "orders-server")
    assert (names.application, names.deployment_group) == ("shop", "orders-group")
    assert names.repository == "shop/orders"
    # Inferred from the container's ports.
    assert (found.raft.dialect, found.raft.port) == ("etcd", 2379)
    assert found.load_balancer.plain_http
    assert not service.environment  # its live revision has them
    warning = ": this plain-text environment variable looks like a secret"
    assert [each.split(warning)[0] for each in list_to_dos(CODEDEPLOY_SERVICE)] == [
        "DB_PASSWORD",
        "DB",
    ]


def test_draft_creates_a_new_service_if_the_existing_one_is_not_blue_green(tmp_path: Path) -> None:
    seen = replace(
        CODEDEPLOY_SERVICE,
        controller="ECS",
        groups=CODEDEPLOY_SERVICE.groups[:1],
        test=None,
        application="",
        deployment_group="",
    )
    found = load_draft(draft_running_service(seen), tmp_path)
    assert not found.adopt.service
    assert not found.adopt.execution_role
    assert found.service.environment == {"MODE": "fast"}
    assert found.adopt.secrets == {"TOKEN": f"{SECRET}#token"}
    assert any("alongside it" in each for each in list_to_dos(seen))


ECS_CONTROLLED_SERVICE = replace(
    CODEDEPLOY_SERVICE, controller="ECS", application="", deployment_group=""
)


def test_an_ecs_blue_green_service_is_adopted_with_its_hook_roles_and_alarms(
    tmp_path: Path,
) -> None:
    role = "arn:aws:iam::123456789012:role/hooks"
    hooks = frozenset({("smoke", role), ("our-before-install", role)})
    seen = replace(
        ECS_CONTROLLED_SERVICE, safeguards=Safeguards(hook_roles=hooks, alarms=("errors",))
    )
    found = load_draft(draft_running_service(seen), tmp_path)
    assert found.adopted_from_ecs
    assert found.adopt == replace(
        load_draft(draft_running_service(CODEDEPLOY_SERVICE), tmp_path).adopt,
        hook_roles=(role,),
        deployment_group=False,
    )
    assert found.alarms.own == ("errors",)
    assert list_to_dos(seen) == list_to_dos(CODEDEPLOY_SERVICE)


def test_obstacles_to_adoption_come_first_in_the_to_do_list(tmp_path: Path) -> None:
    """The obstacles are a missing test listener, hooks that quorumshift already installed, and one
    listener for both test and production traffic."""
    assert list_to_dos(replace(ECS_CONTROLLED_SERVICE, test=None))[0].startswith(
        "adopt.test_listener: create"
    )
    ours = frozenset((Names("any").function(hook), "arn:role") for hook in HOOKS)
    guarded = replace(ECS_CONTROLLED_SERVICE, safeguards=Safeguards(hook_roles=ours))
    assert "do not deploy stacks from this one" in list_to_dos(guarded)[0]
    shared = replace(ECS_CONTROLLED_SERVICE, test=CODEDEPLOY_SERVICE.production)
    assert "alongside it" in list_to_dos(shared)[0]
    assert not load_draft(draft_running_service(shared), tmp_path).adopt.blue_target_group


def test_drafting_handles_missing_listeners_one_target_group_and_many_hook_roles(
    tmp_path: Path,
) -> None:
    assert replace(ECS_CONTROLLED_SERVICE, test=None, production=None).is_ours_to_deploy
    assert "\nblue_target_group" not in draft_running_service(
        replace(CODEDEPLOY_SERVICE, groups=CODEDEPLOY_SERVICE.groups[:1])
    )
    roles = tuple(f"arn:aws:iam::123456789012:role/{name}" for name in "abcdefgh")
    seen = replace(
        ECS_CONTROLLED_SERVICE,
        safeguards=Safeguards(hook_roles=frozenset(("smoke", role) for role in roles)),
    )
    found = load_draft(draft_running_service(seen), tmp_path)
    assert (found.adopt.hook_roles, found.raft.admin_api) == (roles, None)


def test_a_separate_health_check_port_is_drafted_and_listed_as_a_to_do() -> None:
    seen = replace(CODEDEPLOY_SERVICE, target_group=OTHER_HEALTH_PORT)
    assert "health_port = 8001" in draft_running_service(seen)
    assert any("the health check uses a different port" in each for each in list_to_dos(seen))


def test_no_secret_gets_into_a_draft() -> None:
    for controller in ("ECS", "CODE_DEPLOY", "EXTERNAL"):
        text = draft_running_service(replace(CODEDEPLOY_SERVICE, controller=controller))
        assert "hunter2" not in text  # both passwords are in CODEDEPLOY_SERVICE's environment
        assert "a:b@c" not in text


def test_unknown_and_invalid_settings_become_to_dos_instead_of_guesses() -> None:
    secured = Listener(f"{LISTENER}/f2f7dc8efc522ab2", 443, "HTTPS", "arn:aws:acm:eu-west-1:1:x")
    unseen = ("its roles could not be seen",)
    seen = replace(
        CODEDEPLOY_SERVICE,
        definition=replace(DEFINITION, containers=()),
        production=secured,
        test=None,
        unseen=unseen,
        desired=4,
    )
    said = " ".join(list_to_dos(seen))
    assert "its roles could not be seen" in said
    assert "must be 3, 5, 7 or 9, but is currently 4" in said
    assert "Configure how to query the nodes" in said
    assert "the hostname that clients connect to" in said
    text = draft_running_service(seen)
    assert "# TO DO: its roles could not be seen" in text
    assert '\ndialect = "http"' in text, "the default is etcd"
    assert "\nhost" not in text  # the HTTPS hostname is unknown, so its key is commented out


@pytest.mark.parametrize(
    ("service", "name"),
    [
        ("orders", "orders"),
        ("Shop_Orders.v2", "shop-orders-v2"),
        ("a" * 40, "a" * 25),  # at most 25 characters
        ("7up", "s-7up"),  # must start with a letter
        ("x", "s-x"),  # at least two characters
        ("x1", "x1"),
        ("_orders_", "orders"),
        ("a" * 24 + "-b", "a" * 24),  # no hyphen at the end
        ("7" * 25, "s-" + "7" * 23),
        ("注文", "service"),
    ],
)
def test_short_name_turns_any_service_name_into_a_valid_resource_prefix(
    service: str, name: str
) -> None:
    assert short_name(service) == name


def test_a_parameter_store_secret_is_listed_as_a_to_do() -> None:
    assert (
        "KEY: this secret was not copied because it is in Parameter Store. Store it in Secrets "
        "Manager, and add it to [adopt.secrets]"
    ) in (left := list_to_dos(replace(CODEDEPLOY_SERVICE, controller="EXTERNAL")))
    assert not any("TOKEN" in each for each in left)  # that secret is in Secrets Manager


def test_optional_fields_of_a_running_service_default_to_empty() -> None:
    assert not RunningService("", "", "").is_ours_to_deploy
    for seen in (RunningService("", "", ""), Safeguards()):
        nested = {"safeguards", "ecs", "definition", "target", "target_group", "balancer"}
        assert {one.name for one in fields(seen) if getattr(seen, one.name)} <= nested


@pytest.mark.parametrize(
    ("containers", "known"),
    [((), {}), ((Container("app", ports=(80,)),), {"container": "app", "port": 80})],
)
def test_draft_omits_the_settings_that_were_not_read_from_aws(
    containers: tuple[Container, ...], known: dict[str, Any]
) -> None:
    seen = RunningService(
        "shop",
        "orders",
        "ECS",
        3,
        definition=Definition(containers=containers),
        target=Target(container="app", port=80),
    )
    assert tomllib.loads(draft_running_service(seen)) == {
        "format": 4,
        "environment": {"name": "prod"},
        "notifications": {},
        "service": {"name": "orders", "desired_count": 3, **known},
        "adopt": {"cluster": True},
        "names": {"cluster": "shop", "by_region": True},
        "raft": {"dialect": "http"},
    }


@pytest.mark.parametrize(
    ("cluster", "tags", "name"),
    [
        ("main", {"Environment": "staging"}, "staging"),
        ("main", {"stage": "canary", "env": "dev-2"}, "dev-2"),  # env outranks stage
        ("test", {"Environment": "Production"}, "Production"),
        ("shop-Staging-2", {}, "staging"),
        ("prod-test", {}, "prod"),  # an ambiguous name counts as production
        ("contest", {"Environment": ""}, "prod"),  # "test" must be a whole word
    ],
)
def test_environment_name_comes_from_tags_then_the_cluster_name_then_defaults_to_prod(
    cluster, tags, name
):
    described = {"tags": [{"key": key, "value": value} for key, value in tags.items()]}
    drafted = draft_running_service(
        replace(CODEDEPLOY_SERVICE, cluster=cluster, ecs=ServiceDescription(described=described))
    )
    assert tomllib.loads(drafted)["environment"] == {"name": name}


@pytest.mark.parametrize("server", starter.list_servers())
def test_every_draft_loads_with_its_environment_and_notifications_filled_in(server, tmp_path):
    text = starter.build_files(server, "shop")[starter.CONFIGURATION].decode()
    for key in ("email", "slack_secret"):
        text = text.replace(f"# {key} =", f"{key} =")
    file = tmp_path / "quorumshift.toml"
    file.write_text(text.replace('name = "prod"', 'name = "staging"'))
    filled = load(file)
    assert (filled.environment.name, filled.notifications.email) == (
        "staging",
        "on-call@example.com",  # the draft's commented-out example
    )


HTTPS_LISTENER = Listener(LISTENER, 443, "HTTPS", "ours")
WITH_SECRETS = serve(Container("app", secrets={"A": SECRET, "B": f"{SECRET}:b"}), 8000)


@pytest.mark.parametrize(
    ("changed", "key", "value"),
    [
        ({"target_group": OTHER_HEALTH_PORT}, "service.health_port", 8001),
        ({"ecs": ServiceDescription(grace_seconds=90)}, "service.health_grace_seconds", 90),
        (
            {"definition": replace(DEFINITION, cpu=0)},
            "service.memory",
            None,
        ),  # CPU and memory are drafted only together
        ({"definition": replace(DEFINITION, memory=0)}, "service.cpu", None),
        (
            {"ecs": ServiceDescription(capacity=(Capacity("FARGATE_SPOT", 1),))},
            "service.on_demand_base",
            None,
        ),
        # The base applies only with Spot.
        (
            {"ecs": ServiceDescription(capacity=(Capacity("FARGATE", 1, 3),))},
            "service.on_demand_base",
            None,
        ),
        ({"definition": replace(DEFINITION, task_role="runs")}, "adopt.task_role", "runs"),
        (WITH_SECRETS, "adopt.secrets", None),
        (
            {**WITH_SECRETS, "controller": "EXTERNAL"},
            "adopt.secrets",
            {"A": SECRET, "B": f"{SECRET}#b"},
        ),
        ({"production": HTTPS_LISTENER}, "load_balancer.certificate", None),
        ({"production": HTTPS_LISTENER, "test": None}, "load_balancer.certificate", None),
        (
            {"production": HTTPS_LISTENER, "controller": "EXTERNAL"},
            "load_balancer.certificate",
            "ours",
        ),
        (
            {"production": replace(HTTPS_LISTENER, certificate=""), "controller": "EXTERNAL"},
            "load_balancer.certificate",
            None,
        ),
    ],
)
def test_optional_keys_are_drafted_only_where_they_apply(
    changed: dict[str, Any], key: str, value: Any
) -> None:
    """``changed`` modifies the running service. A ``value`` of ``None`` means that the key is
    omitted."""
    table, name = key.split(".")
    assert (
        tomllib.loads(draft_running_service(replace(CODEDEPLOY_SERVICE, **changed)))[table].get(
            name
        )
        == value
    )


def test_capacity_providers_are_sorted_by_name() -> None:
    text = draft_running_service(
        replace(
            CODEDEPLOY_SERVICE,
            ecs=ServiceDescription(capacity=(Capacity("FARGATE_SPOT", 3), Capacity("FARGATE", 1))),
        )
    )
    assert "capacity_providers = { FARGATE = 1, FARGATE_SPOT = 3 }" in text.splitlines()


def test_a_second_security_group_adds_a_to_do() -> None:
    assert list_to_dos(replace(CODEDEPLOY_SERVICE, security_groups=("sg-1", "sg-2"))) == (
        *list_to_dos(CODEDEPLOY_SERVICE),
        "adopt.tasks_security_group: the tasks have several security groups, and the first was "
        "selected. Check that it is the right one",
    )


def test_a_stock_etcd_behind_grpc_target_groups_is_adopted(tmp_path):
    seen = replace(
        CODEDEPLOY_SERVICE,
        **serve(Container("etcd", ports=(2379, 2380)), 2379),
        target_group=TargetGroup(
            protocol="GRPC", health_path="/AWS.ALB/healthcheck", health_port=2379
        ),
        production=replace(CODEDEPLOY_SERVICE.production, port=443, protocol="HTTPS"),
        test=replace(CODEDEPLOY_SERVICE.test, protocol="HTTPS"),
    )
    found = load_draft(draft_running_service(seen).replace("# host =", "host ="), tmp_path)
    assert (found.service.port, found.raft.port, found.load_balancer.grpc) == (2379, 2379, True)
    assert found.service.health == (2379, "/health")  # the default path, instead of the gRPC one
    assert list_to_dos(seen)[1].startswith(
        "service.health_path and service.health_port: set these to an HTTP endpoint"
    )
