"""The whole diagnosis: each fault is named with its fix, and nothing else is blamed."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecr import EcrImages
from quorumshift.config.adopt import Adopt
from quorumshift.config.checks import OwnCheck
from quorumshift.config.deployment import Deployment, Images
from quorumshift.config.service import Scaling
from quorumshift.doctor.checks import Check, CheckState, QueryResult
from quorumshift.doctor.deployment import DeploymentSetup, Function
from quorumshift.doctor.diagnose import diagnose
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.images import Repository
from quorumshift.doctor.vpc import Endpoint
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.errors import InvalidRequest
from tests.adapters.aws.api import Api
from tests.doctor.accounts import (
    ADOPTED,
    BLUE,
    DIGEST,
    EXPECTED,
    GREEN,
    LISTENERS,
    NETWORK,
    OWN,
    TARGETS,
    Account,
    bare,
    expecting,
    fit,
)
from tests.doctor.broken_accounts import (
    SPOILT,
    balanced,
    container,
    listener,
    routed,
    service,
    task_set,
)
from tests.doctor.pages import DENIED, MAPS, SINGLE, case, changed
from tests.domain.cluster_builder import cluster

pytestmark = pytest.mark.extended

Found = dict[str, Check]


_APIS = "application-autoscaling codebuild codedeploy ecr.api ecr.dkr ecs elasticloadbalancing logs"
ENDPOINTS = dict.fromkeys(f"{_APIS} monitoring s3 secretsmanager sns states".split(), Endpoint())
PRIVATE = routed(gateway="") | {"endpoints": QueryResult(ENDPOINTS)}


def found(facts: Account, expected: Expected = EXPECTED) -> Found:
    """``group/check`` → check."""
    groups = diagnose(expected, facts)
    return {f"{group.name}/{check.name}": check for group in groups for check in group.checks}


def of(state: CheckState, facts: Account, expected: Expected = EXPECTED) -> dict[str, Check]:
    return {name: one for name, one in found(facts, expected).items() if one.state is state}


def test_nothing_is_wrong_with_a_fit_account() -> None:
    assert found(fit()).keys() - of(CheckState.OK, fit()).keys() == {"database/connection"}


@pytest.mark.parametrize("what", SPOILT)
def test_what_is_spoilt_is_named_with_its_fix_and_nothing_else_is(what: str) -> None:
    changed, names, word = SPOILT[what]
    checks = found(fit(**changed))
    bad = {name: check for name, check in checks.items() if check.state is CheckState.FAIL}
    assert bad.keys() == names
    assert any(word in f"{check.seen} {check.fix}" for check in bad.values())
    assert all(check.fix for check in bad.values())
    told = " ".join(f"{check.seen} {check.fix}" for check in checks.values())
    assert "hunter2" not in told


def test_before_the_stack_what_it_makes_is_told_apart_from_what_must_be_there() -> None:
    here = bare()
    assert not of(CheckState.FAIL, here)
    assert "not provisioned yet" in found(here)["service/service"].seen
    assert "not provisioned yet" in found(here)["deployment/application"].seen
    assert found(here)["images/first image"].state is CheckState.OK
    assert found(here)["secrets/app/database"].state is CheckState.OK
    assert found(here)["secrets/app/token"].state is CheckState.SKIP
    lacking = replace(
        here,
        first_image=QueryResult(),
        secrets={"app/token": QueryResult(), "app/database": QueryResult()},
    )
    assert of(CheckState.FAIL, lacking).keys() == {"images/first image", "secrets/app/database"}


def test_a_missing_repository_comes_with_the_commands_that_push_the_first_image():
    account = replace(
        bare(), repository=QueryResult(), first_image=QueryResult(), bootstrap=QueryResult()
    )
    expected = replace(EXPECTED, file="my app/quorumshift.toml", profile="prod")
    (failed,) = of(CheckState.FAIL, account, expected).values()
    create, login, build, push = failed.commands
    image = f"123456789012.dkr.ecr.us-east-1.amazonaws.com/app:{EXPECTED.service.image_tag}"
    assert create.endswith("IMMUTABLE --region us-east-1 --profile prod")
    assert "--profile prod | docker login" in login
    assert build == f"docker build --platform linux/amd64 -t {image} 'my app'"
    assert push == f"docker push {image}"


@pytest.mark.parametrize(("unreserved", "state"), [(113, CheckState.OK), (112, CheckState.FAIL)])
def test_before_the_stack_the_account_must_have_room_for_what_is_reserved(
    unreserved: int, state: CheckState
) -> None:
    check = found(replace(bare(), unreserved=QueryResult(unreserved)))[
        "limits/concurrent executions"
    ]
    assert check.state is state
    assert "will reserve 13" in check.seen


def test_what_is_adopted_must_be_there_before_the_stack() -> None:
    lacking = {"service/cluster", "network/VPC", "network/subnets"}
    assert of(CheckState.FAIL, bare(), ADOPTED).keys() == lacking
    there = replace(bare(), cluster=fit().cluster, **NETWORK)
    assert not of(CheckState.FAIL, there, ADOPTED)


def test_an_id_that_is_adopted_and_not_there_is_named_beside_what_is() -> None:
    adopt = replace(ADOPTED.adopt, public_subnets=("s-9",), tasks_security_group="sg-9")
    bad = of(CheckState.FAIL, fit(), expecting(adopt=adopt))
    assert bad.keys() == {"network/subnets", "network/security groups"}
    assert "s-9" in bad["network/subnets"].seen
    assert "sg-9" in bad["network/security groups"].seen


def test_one_resource_of_the_stack_is_enough_to_miss_the_others() -> None:
    half = replace(bare(), application=QueryResult("ECS"))
    assert "deployment/deployment group" in of(CheckState.FAIL, half)
    assert "service/service" in of(CheckState.FAIL, half)


@pytest.mark.parametrize(
    ("scheme", "at", "protocol", "adopted", "wrong"),
    [
        ("http", 0, "HTTP", False, False),
        ("http", 1, "HTTPS", False, True),
        ("http", 0, "HTTPS", False, True),
        ("http", 0, "HTTPS", True, False),
        ("http", 1, "HTTPS", True, True),
        ("https", 1, "HTTP", True, True),
        ("https", 0, "HTTP", True, True),
    ],
)
def test_listeners_speak_what_the_configuration_says_or_better(
    scheme: str, at: int, protocol: str, adopted: bool, wrong: bool
) -> None:
    spoken = [replace(one, protocol=scheme.upper()) for one in LISTENERS]
    spoken[at] = replace(spoken[at], protocol=protocol)
    arns = ("arn:listener/80", "arn:listener/9090") if adopted else ("", "")
    balancer = replace(EXPECTED.load_balancer, plain_http=scheme == "http")
    adopt = Adopt(production_listener=arns[0], test_listener=arns[1])
    expected = expecting(load_balancer=balancer, adopt=adopt)
    here = fit(listeners=QueryResult(tuple(spoken)))
    bad = {name for name in of(CheckState.FAIL, here, expected) if name.endswith(" listener")}
    assert bad == ({f"traffic/{('production', 'test')[at]} listener"} if wrong else set())


def test_a_deployment_under_way_is_no_fault_and_its_weights_are_not() -> None:
    weights = listener(0, weights={BLUE: 60, GREEN: 40})
    shifting = fit(
        active=QueryResult("d-1"), **weights, **balanced(1, targets={"10.0.0.9": "healthy"})
    )
    assert not of(CheckState.FAIL, shifting)
    assert "d-1" in found(shifting)["deployment/under way"].seen
    assert found(shifting)["Raft/handover"].state is CheckState.SKIP


def test_while_a_deployment_moves_votes_and_traffic_what_is_passing_is_no_fault() -> None:
    starting = replace(TARGETS[1], targets={"10.0.0.9": "initial: Elb.InitialHealthChecking"})
    silent = QueryResult(
        ClusterState(
            cluster(green=["g1"], voters=["b1", "b2", "b3", "g1"], down=["g1"]), stopped=False
        )
    )
    moving = fit(
        active=QueryResult("d-1"), targets=QueryResult((TARGETS[0], starting)), observation=silent
    )
    assert not of(CheckState.FAIL, moving)
    just_begun = replace(
        moving,
        active=QueryResult(""),
        observation=QueryResult(replace(silent.required, busy="d-1")),
    )
    assert "Raft/every node answers" not in of(CheckState.FAIL, just_begun)
    assert "d-1" in found(moving)["Raft/every node answers"].seen
    assert "Raft/every node answers" in of(CheckState.FAIL, fit(observation=silent))


def test_one_task_more_while_a_node_is_replaced_is_no_fault() -> None:
    replacing = fit(**service(desired=4, desired_later=3))
    assert not of(CheckState.FAIL, replacing)
    assert (
        "returns to 3 after the node replacement" in found(replacing)["service/desired count"].seen
    )


def test_a_service_of_codedeploys_is_led_to_ecs() -> None:
    says = DeploymentSetup("ECS", "", ("app-cluster/app",), *(frozenset[str](),) * 4, alarms=())
    roles = {kind: role for kind, role in fit().roles.items() if kind != "deployment"}
    facts = fit(application=QueryResult(), setup=QueryResult(says), roles=roles)
    engine_alone, moved = (
        expecting(deployment=Deployment(engine="ecs", moved_from_codedeploy=moves))
        for moves in (False, True)
    )
    wrong = of(CheckState.FAIL, facts, engine_alone)["service/controller"]
    assert "set deployment.moved_from_codedeploy = true" in wrong.fix
    assert of(CheckState.FAIL, facts, moved) == {}
    right = found(facts, moved)["service/controller"]
    assert "deploy the app-deployment stack, then run `quorumshift deploy`" in right.seen


def test_a_service_moves_to_ecs_only_if_a_listener_names_each_target_group() -> None:
    moved = expecting(deployment=Deployment(engine="ecs", moved_from_codedeploy=True))
    production, test = fit().listeners.required
    blue, green = fit().targets.required
    name = "deployment/target groups of the listeners"

    def says(tested: str) -> Check:
        both = replace(production, weights={blue.arn: 1}), replace(test, weights={tested: 1})
        return found(fit(listeners=QueryResult(both)), moved)[name]

    assert (says(green.arn).state, says(blue.arn).state) == (CheckState.OK, CheckState.FAIL)
    assert says(blue.arn).seen == f"{green.name} isn't attached to either listener"
    for unknown in ("listeners", "targets"):
        facts = fit(**{unknown: QueryResult(unknown="you may not look")})
        assert found(facts, moved)[name].state is CheckState.SKIP


def test_endpoints_stand_in_for_a_way_out() -> None:
    assert not of(CheckState.FAIL, fit(**PRIVATE))
    fewer = replace(fit(**PRIVATE), endpoints=QueryResult({"ecs": Endpoint()}))
    assert "ecr.dkr" in found(fewer)["network/way out of tasks"].seen
    assert "ecr.dkr" not in found(fewer)["network/way out of functions"].seen


@pytest.mark.parametrize(
    ("endpoint", "seen", "fix"),
    [
        (
            Endpoint(private_dns=False),
            "private DNS is disabled on the VPC endpoint for ecs",
            "enable private DNS once the",
        ),
        (
            Endpoint(groups=frozenset({"sg-fn"})),
            "sg-fn blocks traffic from 10.",
            "inbound TCP 443 on sg-fn from",
        ),
    ],
)
def test_an_endpoint_needs_its_name_and_an_open_port(endpoint, seen, fix) -> None:
    facts = replace(fit(**PRIVATE), endpoints=QueryResult(ENDPOINTS | {"ecs": endpoint}))
    check = found(facts)["network/way out of functions"]
    assert check.state == CheckState.FAIL
    assert seen in check.seen
    assert fix in check.fix


def test_a_function_that_a_check_names_must_be_there_and_be_reached() -> None:
    expected = expecting(checks=(OwnCheck("smoke", function="orders-smoke"),))
    name = "deployment/function orders-smoke"
    functions: dict[CheckState, tuple[QueryResult[Function], ...]] = {
        CheckState.OK: (QueryResult(Function("", "arn:r", None)),),
        CheckState.FAIL: (QueryResult(Function("Pending creating", "arn:r", None)), QueryResult()),
        CheckState.SKIP: (QueryResult(unknown="you may not look"),),
    }
    for state, function in ((state, one) for state, some in functions.items() for one in some):
        facts = fit(own_functions={"orders-smoke": function})
        assert found(facts, expected)[name].state is state
    bad = of(CheckState.FAIL, fit(**PRIVATE), expected)
    assert "no VPC endpoint for lambda" in bad["network/way out of functions"].seen


def test_the_bootstrap_needs_a_way_to_its_table() -> None:
    raft = replace(EXPECTED.raft, bootstrap_port=2381)
    expected = replace(EXPECTED, configuration=replace(EXPECTED.configuration, raft=raft))
    bad = of(CheckState.FAIL, fit(**PRIVATE), expected)
    assert "no VPC endpoint for dynamodb" in bad["network/way out of functions"].seen


def test_who_nobody_knows_is_asked_nothing() -> None:
    checks = found(Account(identity=QueryResult(unknown="no AWS credentials were found")))
    assert checks["account/who am I"].state is CheckState.FAIL
    assert {one.state for name, one in checks.items() if "/all of it" in name} == {CheckState.SKIP}


some_queries = st.sets(st.sampled_from([*SINGLE, *MAPS])).map(lambda names: names - {"identity"})


@settings(max_examples=50, deadline=None)
@given(some_queries)
def test_not_being_allowed_to_look_is_never_ng(names: set[str]) -> None:
    facts = changed(names, DENIED)
    checks = found(facts).values()
    assert not [check for check in checks if check.state is CheckState.FAIL]
    assert all(check.seen for check in checks)


@settings(max_examples=50, deadline=None)
@given(some_queries, some_queries)
def test_whatever_is_missing_it_is_told_and_never_raises(gone: set[str], denied: set[str]) -> None:
    facts = changed(gone, QueryResult())
    both: dict[str, Any] = {name: DENIED for name in denied if name in SINGLE}
    facts = replace(facts, **both)
    for check in found(facts).values():
        assert check.seen
        assert bool(check.fix) == (check.state is CheckState.FAIL)


@pytest.mark.parametrize(
    ("image", "allow", "state"),
    [
        (f"ghcr.io/owner/app@{DIGEST}", ("ghcr.io/owner/*",), CheckState.OK),
        (f"ghcr.io/owner/app@{DIGEST}", ("ghcr.io/owner/other",), CheckState.FAIL),
        ("ghcr.io/owner/app:v1", ("ghcr.io/owner/app",), CheckState.FAIL),
        (f"{OWN}:v1", (), CheckState.OK),
        (f"123456789012.dkr-ecr.us-east-1.on.aws/app@{DIGEST}", (), CheckState.OK),
    ],
)
def test_what_the_functions_will_refuse_is_told_beforehand(
    image: str, allow: tuple[str, ...], state: CheckState
) -> None:
    """As RegisterTaskDefinition judges it when the current revision is deployed again."""
    allowed = expecting(images=Images(allow))
    check = found(fit(**container(image=image)), allowed)["images/image is allowed"]
    assert check.state is state
    ecr = Api("ecr", describe_images={"imageDetails": [{"imageDigest": DIGEST}]})
    checked = EcrImages(Client(lambda: ecr), OWN, allow).check
    if state is CheckState.OK:
        checked(image)
    else:
        with pytest.raises(InvalidRequest):
            checked(image)


def test_without_an_image_nobody_says_that_it_is_allowed() -> None:
    name = "images/image is allowed"
    unread: dict[str, Any] = {"definition": QueryResult(unknown="because ECS did not answer")}
    unmade: dict[str, Any] = {"repository": QueryResult()}
    for lacking in (unread, unmade, container(name="other")):
        assert found(fit(**lacking))[name].state is CheckState.SKIP


@pytest.mark.parametrize(("base", "state"), [(1, CheckState.FAIL), (2, CheckState.OK)])
def test_a_quorum_of_the_voters_runs_on_demand(base: int, state: CheckState) -> None:
    spot = {"FARGATE": 0, "FARGATE_SPOT": 1}
    here = fit(**task_set(providers=spot, on_demand_base=base))
    service = replace(EXPECTED.service, capacity_providers={"FARGATE_SPOT": 1}, on_demand_base=base)
    checks = found(here, expecting(service=service))
    assert checks["voters/Spot"].state is state
    assert checks["service/capacity providers"].state is CheckState.OK


def test_without_locks_between_deployments_ecs_must_not_rebalance() -> None:
    expected = expecting(raft=replace(EXPECTED.raft, reconcile=False))
    check = found(fit(), expected)["voters/rebalancing"]
    assert check.state == CheckState.FAIL
    assert "rebalancing could stop them" in check.fix


def test_a_service_without_automatic_scaling_keeps_its_tasks() -> None:
    assert found(fit(scaling=QueryResult()))["voters/fewest tasks"].state is CheckState.OK
    expected = expecting(scaling=Scaling(enabled=True, minimum=3))
    assert found(bare(), expected)["voters/fewest tasks"].state is CheckState.OK


@pytest.mark.parametrize(
    ("bucket", "state"),
    [
        (QueryResult(True), CheckState.OK),
        (QueryResult(False), CheckState.FAIL),
        (QueryResult(), CheckState.FAIL),
    ],
)
def test_snapshots_need_a_bucket_that_is_closed(
    bucket: QueryResult[bool], state: CheckState
) -> None:
    name = "Raft/bucket for snapshots"
    wanted = expecting(raft=replace(EXPECTED.raft, snapshot_days=30))
    assert found(fit(snapshots=bucket), wanted)[name].state is state
    assert name not in found(fit(snapshots=bucket))


def test_an_adopted_load_balancer_is_no_sign_that_the_stacks_exist() -> None:
    made = fit()
    there = replace(bare(), balancer=made.balancer, listeners=made.listeners, **NETWORK)
    assert list(of(CheckState.FAIL, there, expecting(adopt=Adopt(load_balancer="arn:lb")))) == []
    assert "service/service" in of(CheckState.FAIL, there)


@pytest.mark.parametrize(
    ("voters", "tasks", "state"),
    [("odd", 4, "ok"), ("3", 6, "ok"), ("5", 4, "ng"), ("odd", 2, "ng"), ("4", 5, "ok")],
)
def test_an_even_number_of_tasks_is_no_fault_if_an_odd_number_votes(
    voters: str, tasks: int, state: str
) -> None:
    expected = expecting(raft=replace(EXPECTED.raft, voters=voters))
    assert found(fit(**service(desired=tasks)), expected)["service/desired count"].state == state


def test_before_the_stacks_only_listeners_that_are_adopted_must_exist() -> None:
    there = replace(bare(), balancer=fit().balancer, listeners=QueryResult(()))
    expected = expecting(adopt=Adopt(load_balancer="arn:lb", production_listener="arn:listener/80"))
    checks = found(there, expected)
    assert checks["traffic/production listener"].state is CheckState.FAIL
    assert checks["traffic/test listener"].state is CheckState.SKIP
    early = replace(there, listeners=fit().listeners)
    assert found(early, expected)["traffic/test listener"].state is CheckState.OK


def test_the_values_of_variables_are_in_no_text() -> None:
    definition = container(environment={"DB_PASS": "hunter2"})["definition"].required
    assert definition.short_name in repr(definition)
    assert "hunter2" not in repr(definition)


def test_the_function_for_slack_is_expected_only_with_a_webhook() -> None:
    expected, _ = case({}, notifications={"slack_secret": "webhook"})
    assert expected.functions == (*EXPECTED.functions, "app-slack")


def test_all_secrets_of_an_adopted_service_must_be_there_and_each_is_looked_for_once() -> None:
    adopt = {"service": True, "secrets": {"USER": "login#user", "PASS": "login#password"}}
    expected, _ = case({}, adopt=adopt, raft={"secret": "etcd"})
    assert expected.generated_secrets == ()
    assert expected.given_secrets == ("app/database", "etcd", "login")


@pytest.mark.parametrize(
    ("image", "state"),
    [
        (f"{OWN}:latest", CheckState.FAIL),
        (f"{OWN}:dev-7", CheckState.FAIL),
        (OWN, CheckState.FAIL),
        (f"{OWN}:v1", CheckState.OK),
        (f"{OWN}:latest@{DIGEST}", CheckState.OK),
        ("ghcr.io/owner/app:latest", CheckState.OK),
    ],
)
def test_a_tag_that_is_excepted_from_immutability_must_not_serve(image, state):
    repository = QueryResult(Repository(True, OWN, ("latest", "dev-*")))
    assert found(fit(repository=repository, **container(image=image)))["images/tags"].state is state
