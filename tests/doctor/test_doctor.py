"""Tests ``doctor``'s whole diagnosis: each fault fails the right checks with a fix, and no others.

``fit(…)`` builds a healthy account, with optional overrides. ``bare()`` builds the same account
before its stacks are installed.

An account is a set of query results. ``QueryResult()`` means that a resource doesn't exist, and
``QueryResult(unknown=…)`` that it couldn't be read. ``EXPECTED`` is the healthy account's
configuration, with three voters. A check's ``seen`` is its message, the state ``ng`` is FAIL, and
the "way out" checks test network access to AWS's APIs.
"""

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
from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.cluster.replacement import TAG, format_replacement_tag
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
    OWN_REPOSITORY,
    TARGETS,
    Account,
    bare,
    build_capacity,
    build_expected,
    fit,
    forward,
)
from tests.doctor.broken_accounts import (
    ACCOUNT_FAULTS,
    override_container,
    override_listener,
    override_private_subnets,
    override_service,
    override_target_group,
    override_task_set,
)
from tests.doctor.golden_files import (
    DENIED,
    PER_RESOURCE_QUERIES,
    SINGLE_RESULT_QUERIES,
    build_account_with_result,
    build_case,
)
from tests.domain.cluster_builder import cluster

pytestmark = pytest.mark.extended

ChecksByName = dict[str, Check]


_APIS = "application-autoscaling codebuild codedeploy ecr.api ecr.dkr ecs elasticloadbalancing logs"
ENDPOINTS = dict.fromkeys(
    f"{_APIS} dynamodb monitoring s3 secretsmanager sns states".split(), Endpoint()
)
ENDPOINTS_WITHOUT_NAT = override_private_subnets(gateway="") | {"endpoints": QueryResult(ENDPOINTS)}


def run_checks(facts: Account, expected: Expected = EXPECTED) -> ChecksByName:
    """Diagnose the account, and return each check under the key ``group/check``."""
    groups = diagnose(expected, facts)
    return {f"{group.name}/{check.name}": check for group in groups for check in group.checks}


def find_checks_in_state(
    state: CheckState, facts: Account, expected: Expected = EXPECTED
) -> dict[str, Check]:
    return {
        name: check for name, check in run_checks(facts, expected).items() if check.state is state
    }


def test_every_check_except_the_database_connection_is_ok_in_a_healthy_account() -> None:
    assert run_checks(fit()).keys() - find_checks_in_state(CheckState.OK, fit()).keys() == {
        "database/connection"
    }


@pytest.mark.parametrize("what", ACCOUNT_FAULTS)
def test_each_fault_fails_exactly_the_expected_checks_with_a_fix_and_leaks_no_secret(
    what: str,
) -> None:
    # The query results to override, the checks that must fail, and text in a message or fix.
    changed, names, word = ACCOUNT_FAULTS[what]
    checks = run_checks(fit(**changed))
    bad = {name: check for name, check in checks.items() if check.state is CheckState.FAIL}
    assert bad.keys() == names
    assert any(word in f"{check.seen} {check.fix}" for check in bad.values())
    assert all(check.fix for check in bad.values())
    all_text = " ".join(f"{check.seen} {check.fix}" for check in checks.values())
    assert "hunter2" not in all_text  # two faults put this password in the task definition


def test_before_install_only_missing_prerequisites_fail_not_the_stacks_own_resources() -> None:
    account = bare()
    assert not find_checks_in_state(CheckState.FAIL, account)
    assert "not provisioned yet" in run_checks(account)["service/service"].seen
    assert "not provisioned yet" in run_checks(account)["deployment/application"].seen
    assert run_checks(account)["images/first image"].state is CheckState.OK
    # The user supplies the database secret, whereas the stack generates the token.
    assert run_checks(account)["secrets/app/database"].state is CheckState.OK
    assert run_checks(account)["secrets/app/token"].state is CheckState.SKIP
    lacking = replace(
        account,
        first_image=QueryResult(),
        secrets={"app/token": QueryResult(), "app/database": QueryResult()},
    )
    assert find_checks_in_state(CheckState.FAIL, lacking).keys() == {
        "images/first image",
        "secrets/app/database",
    }


def test_an_empty_account_passes_only_if_install_can_build_the_first_image(tmp_path):
    missing = dict.fromkeys(("repository", "first_image", "bootstrap", "github"), QueryResult())
    account = replace(bare(), **missing)
    (tmp_path / "environments").mkdir()
    file = tmp_path / "environments" / "staging.toml"
    file.write_text('extends = "../base.toml"')
    (tmp_path / "base.toml").touch()
    expected = replace(EXPECTED, file=str(file))
    (failed,) = find_checks_in_state(CheckState.FAIL, account, expected).values()
    assert "Dockerfile to build it from" in failed.seen
    assert "aws ecr create-repository" in failed.fix

    (tmp_path / "Dockerfile").touch()  # beside the base file
    assert not find_checks_in_state(CheckState.FAIL, account, expected)


@pytest.mark.parametrize(("builds", "state"), [(1, CheckState.OK), (0, CheckState.FAIL)])
def test_before_install_the_account_must_be_allowed_to_run_a_build(builds, state):
    account = replace(bare(), build_quota=QueryResult(("L-9D07B6EF", builds)))
    assert run_checks(account)["limits/CodeBuild quota"].state is state


def test_adopted_resources_must_exist_before_install() -> None:
    lacking = {"service/cluster", "network/VPC", "network/subnets"}  # what ADOPTED adopts
    assert find_checks_in_state(CheckState.FAIL, bare(), ADOPTED).keys() == lacking
    there = replace(bare(), cluster=fit().cluster, **NETWORK)
    assert not find_checks_in_state(CheckState.FAIL, there, ADOPTED)


def test_a_missing_adopted_subnet_or_security_group_is_reported_by_id() -> None:
    adopt = replace(ADOPTED.adopt, public_subnets=("s-9",), tasks_security_group="sg-9")
    bad = find_checks_in_state(CheckState.FAIL, fit(), build_expected(adopt=adopt))
    assert bad.keys() == {"network/subnets", "network/security groups"}
    assert "s-9" in bad["network/subnets"].seen
    assert "sg-9" in bad["network/security groups"].seen


def test_missing_stack_resources_fail_once_any_stack_resource_exists() -> None:
    half = replace(bare(), application=QueryResult("ECS"))  # only the CodeDeploy application exists
    assert "deployment/deployment group" in find_checks_in_state(CheckState.FAIL, half)
    assert "service/service" in find_checks_in_state(CheckState.FAIL, half)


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
def test_listener_protocols_must_match_the_file_but_adopted_production_may_use_https(
    scheme: str, at: int, protocol: str, adopted: bool, wrong: bool
) -> None:
    """The listener at index ``at`` (0 is production, 1 is test) uses ``protocol``. ``wrong``:
    whether its check fails."""
    listeners = [replace(one, protocol=scheme.upper()) for one in LISTENERS]
    listeners[at] = replace(listeners[at], protocol=protocol)
    arns = ("arn:listener/80", "arn:listener/9090") if adopted else ("", "")
    balancer = replace(EXPECTED.load_balancer, plain_http=scheme == "http")
    adopt = Adopt(production_listener=arns[0], test_listener=arns[1])
    expected = build_expected(load_balancer=balancer, adopt=adopt)
    account = fit(listeners=QueryResult(tuple(listeners)))
    bad = {
        name
        for name in find_checks_in_state(CheckState.FAIL, account, expected)
        if name.endswith(" listener")
    }
    assert bad == ({f"traffic/{('production', 'test')[at]} listener"} if wrong else set())


def test_split_traffic_during_a_deployment_fails_no_check() -> None:
    weights = override_listener(0, route=forward({BLUE: 60, GREEN: 40}))  # the production listener
    shifting = fit(
        active=QueryResult("d-1"),
        **weights,
        **override_target_group(1, targets={"10.0.0.9": "healthy"}),
    )
    assert not find_checks_in_state(CheckState.FAIL, shifting)
    assert "d-1" in run_checks(shifting)["deployment/under way"].seen
    assert run_checks(shifting)["Raft/handover"].state is CheckState.SKIP


def test_a_starting_unresponsive_green_node_is_tolerated_only_during_a_deployment() -> None:
    """The deployment may be reported by AWS (``active``) or only by the observation (``busy``)."""
    starting = replace(TARGETS[1], targets={"10.0.0.9": "initial: Elb.InitialHealthChecking"})
    silent = QueryResult(
        ClusterState(
            cluster(green=["g1"], voters=["b1", "b2", "b3", "g1"], down=["g1"]), stopped=False
        )
    )
    moving = fit(
        active=QueryResult("d-1"), targets=QueryResult((TARGETS[0], starting)), observation=silent
    )
    assert not find_checks_in_state(CheckState.FAIL, moving)
    just_begun = replace(
        moving,
        active=QueryResult(""),
        observation=QueryResult(replace(silent.required, busy="d-1")),
    )
    assert "Raft/every node answers" not in find_checks_in_state(CheckState.FAIL, just_begun)
    assert "d-1" in run_checks(moving)["Raft/every node answers"].seen
    assert "Raft/every node answers" in find_checks_in_state(
        CheckState.FAIL, fit(observation=silent)
    )


def test_an_extra_task_during_a_node_replacement_fails_no_check() -> None:
    tag = {"key": TAG, "value": format_replacement_tag(Replacement("0123abcd", tasks=3, since=1.0))}
    replacing = fit(**override_service(desired=4, described={"tags": [tag]}))
    assert not find_checks_in_state(CheckState.FAIL, replacing)
    assert (
        "returns to 3 after the node replacement"
        in run_checks(replacing)["service/desired count"].seen
    )


def test_the_ecs_engine_on_a_codedeploy_service_requires_moved_from_codedeploy() -> None:
    setup = DeploymentSetup("ECS", "", ("app-cluster/app",), *(frozenset[str](),) * 4, alarms=())
    roles = {kind: role for kind, role in fit().roles.items() if kind != "deployment"}
    facts = fit(application=QueryResult(), setup=QueryResult(setup), roles=roles)
    engine_alone, moved = (
        build_expected(deployment=Deployment(engine="ecs", moved_from_codedeploy=moves))
        for moves in (False, True)
    )
    wrong = find_checks_in_state(CheckState.FAIL, facts, engine_alone)["service/controller"]
    assert "set deployment.moved_from_codedeploy = true" in wrong.fix
    assert find_checks_in_state(CheckState.FAIL, facts, moved) == {}
    right = run_checks(facts, moved)["service/controller"]
    assert "deploy the app-deployment stack, then run `quorumshift deploy`" in right.seen


def test_moving_to_the_ecs_engine_requires_each_target_group_to_have_a_listener() -> None:
    moved = build_expected(deployment=Deployment(engine="ecs", moved_from_codedeploy=True))
    production, test = fit().listeners.required
    blue, green = fit().targets.required
    name = "deployment/target groups of the listeners"

    def says(tested: str) -> Check:
        both = (
            replace(production, route=forward({blue.arn: 1})),
            replace(test, route=forward({tested: 1})),
        )
        return run_checks(fit(listeners=QueryResult(both)), moved)[name]

    assert (says(green.arn).state, says(blue.arn).state) == (CheckState.OK, CheckState.FAIL)
    assert says(blue.arn).seen == f"{green.name} isn't attached to either listener"
    for unknown in ("listeners", "targets"):
        facts = fit(**{unknown: QueryResult(unknown="you may not look")})
        assert run_checks(facts, moved)[name].state is CheckState.SKIP


def test_subnets_without_nat_pass_only_with_the_vpc_endpoints_that_each_client_needs() -> None:
    assert not find_checks_in_state(CheckState.FAIL, fit(**ENDPOINTS_WITHOUT_NAT))
    fewer = replace(fit(**ENDPOINTS_WITHOUT_NAT), endpoints=QueryResult({"ecs": Endpoint()}))
    assert "ecr.dkr" in run_checks(fewer)["network/way out of tasks"].seen
    # Only the tasks pull images.
    assert "ecr.dkr" not in run_checks(fewer)["network/way out of functions"].seen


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
def test_a_vpc_endpoint_needs_private_dns_and_inbound_port_443(endpoint, seen, fix) -> None:
    facts = replace(
        fit(**ENDPOINTS_WITHOUT_NAT), endpoints=QueryResult(ENDPOINTS | {"ecs": endpoint})
    )
    check = run_checks(facts)["network/way out of functions"]
    assert check.state == CheckState.FAIL
    assert seen in check.seen
    assert fix in check.fix


def test_a_custom_checks_lambda_function_must_be_active_and_reachable_from_the_vpc() -> None:
    expected = build_expected(checks=(OwnCheck("smoke", function="orders-smoke"),))
    name = "deployment/function orders-smoke"
    functions: dict[CheckState, tuple[QueryResult[Function], ...]] = {
        CheckState.OK: (QueryResult(Function("", "arn:r", None)),),
        CheckState.FAIL: (QueryResult(Function("Pending creating", "arn:r", None)), QueryResult()),
        CheckState.SKIP: (QueryResult(unknown="you may not look"),),
    }
    for state, function in ((state, one) for state, some in functions.items() for one in some):
        facts = fit(own_functions={"orders-smoke": function})
        assert run_checks(facts, expected)[name].state is state
    bad = find_checks_in_state(CheckState.FAIL, fit(**ENDPOINTS_WITHOUT_NAT), expected)
    assert "no VPC endpoint for lambda" in bad["network/way out of functions"].seen


def test_functions_without_nat_need_a_dynamodb_endpoint_for_the_recovery_lock() -> None:
    endpoints = {name: endpoint for name, endpoint in ENDPOINTS.items() if name != "dynamodb"}
    facts = replace(fit(**ENDPOINTS_WITHOUT_NAT), endpoints=QueryResult(endpoints))
    assert "no VPC endpoint for dynamodb" in run_checks(facts)["network/way out of functions"].seen


def test_without_credentials_the_identity_check_fails_and_other_groups_are_skipped() -> None:
    checks = run_checks(Account(identity=QueryResult(unknown="no AWS credentials were found")))
    assert checks["account/who am I"].state is CheckState.FAIL
    assert {one.state for name, one in checks.items() if "/all of it" in name} == {CheckState.SKIP}


some_queries = st.sets(st.sampled_from([*SINGLE_RESULT_QUERIES, *PER_RESOURCE_QUERIES])).map(
    lambda names: names - {"identity"}
)


@settings(max_examples=50, deadline=None)
@given(some_queries)
def test_a_denied_query_never_fails_a_check(names: set[str]) -> None:
    facts = build_account_with_result(names, DENIED)
    checks = run_checks(facts).values()
    assert not [check for check in checks if check.state is CheckState.FAIL]
    assert all(check.seen for check in checks)


@settings(max_examples=50, deadline=None)
@given(some_queries, some_queries)
def test_with_any_resources_missing_all_checks_have_a_message_and_failures_have_a_fix(
    gone: set[str], denied: set[str]
) -> None:
    facts = build_account_with_result(gone, QueryResult())
    both: dict[str, Any] = {name: DENIED for name in denied if name in SINGLE_RESULT_QUERIES}
    facts = replace(facts, **both)
    for check in run_checks(facts).values():
        assert check.seen
        assert bool(check.fix) == (check.state is CheckState.FAIL)


@pytest.mark.parametrize(
    ("image", "allow", "state"),
    [
        (f"ghcr.io/owner/app@{DIGEST}", ("ghcr.io/owner/*",), CheckState.OK),
        (f"ghcr.io/owner/app@{DIGEST}", ("ghcr.io/owner/other",), CheckState.FAIL),
        ("ghcr.io/owner/app:v1", ("ghcr.io/owner/app",), CheckState.FAIL),
        (f"{OWN_REPOSITORY}:v1", (), CheckState.OK),
        (f"123456789012.dkr-ecr.us-east-1.on.aws/app@{DIGEST}", (), CheckState.OK),
    ],
)
def test_the_allowed_image_check_agrees_with_the_validation_during_a_deployment(
    image: str, allow: tuple[str, ...], state: CheckState
) -> None:
    """RegisterTaskDefinition calls ``EcrImages.check`` when the current revision is deployed
    again."""
    allowed = build_expected(images=Images(allow))
    check = run_checks(fit(**override_container(image=image)), allowed)["images/image is allowed"]
    assert check.state is state
    ecr = Api("ecr", describe_images={"imageDetails": [{"imageDigest": DIGEST}]})
    checked = EcrImages(Client(lambda: ecr), OWN_REPOSITORY, allow).check
    if state is CheckState.OK:
        checked(image)  # must not raise
    else:
        with pytest.raises(InvalidRequest):
            checked(image)


def test_the_allowed_image_check_is_skipped_if_the_image_or_repository_is_unknown() -> None:
    name = "images/image is allowed"
    unread: dict[str, Any] = {"definition": QueryResult(unknown="because ECS did not answer")}
    unmade: dict[str, Any] = {"repository": QueryResult()}
    for lacking in (unread, unmade, override_container(name="other")):
        assert run_checks(fit(**lacking))[name].state is CheckState.SKIP


@pytest.mark.parametrize(("base", "state"), [(1, CheckState.FAIL), (2, CheckState.OK)])
def test_with_fargate_spot_the_on_demand_base_must_cover_a_quorum(
    base: int, state: CheckState
) -> None:
    """The quorum of three voters is two."""
    spot = {"FARGATE": 0, "FARGATE_SPOT": 1}
    here = fit(**override_task_set(capacity=build_capacity(spot, base)))
    service = replace(EXPECTED.service, capacity_providers={"FARGATE_SPOT": 1}, on_demand_base=base)
    checks = run_checks(here, build_expected(service=service))
    assert checks["voters/Spot"].state is state
    assert checks["service/capacity providers"].state is CheckState.OK


def test_zone_rebalancing_fails_if_voters_are_not_locked_between_deployments() -> None:
    """The healthy account has rebalancing enabled, and ``raft.reconcile = false`` turns those locks
    off."""
    expected = build_expected(raft=replace(EXPECTED.raft, reconcile=False))
    check = run_checks(fit(), expected)["voters/rebalancing"]
    assert check.state == CheckState.FAIL
    assert "rebalancing could stop them" in check.fix


def test_the_minimum_task_check_passes_without_auto_scaling_or_with_a_minimum_of_three() -> None:
    assert run_checks(fit(scaling=QueryResult()))["voters/fewest tasks"].state is CheckState.OK
    expected = build_expected(scaling=Scaling(enabled=True, minimum=3))
    assert run_checks(bare(), expected)["voters/fewest tasks"].state is CheckState.OK


@pytest.mark.parametrize(
    ("bucket", "state"),
    [
        (QueryResult(True), CheckState.OK),
        (QueryResult(False), CheckState.FAIL),
        (QueryResult(), CheckState.FAIL),
    ],
)
def test_snapshots_require_a_bucket_that_blocks_public_access(
    bucket: QueryResult[bool], state: CheckState
) -> None:
    """The value of ``bucket`` is whether public access is blocked."""
    name = "Raft/bucket for snapshots"
    wanted = build_expected(raft=replace(EXPECTED.raft, snapshot_days=30))
    assert run_checks(fit(snapshots=bucket), wanted)[name].state is state
    assert name not in run_checks(fit(snapshots=bucket))


def test_an_adopted_load_balancer_does_not_imply_that_the_stacks_are_installed() -> None:
    healthy = fit()
    account = replace(bare(), balancer=healthy.balancer, listeners=healthy.listeners, **NETWORK)
    assert (
        list(
            find_checks_in_state(
                CheckState.FAIL, account, build_expected(adopt=Adopt(load_balancer="arn:lb"))
            )
        )
        == []
    )
    assert "service/service" in find_checks_in_state(CheckState.FAIL, account)


@pytest.mark.parametrize(
    ("voters", "tasks", "state"),
    [("odd", 4, "ok"), ("3", 6, "ok"), ("5", 4, "ng"), ("odd", 2, "ng"), ("4", 5, "ok")],
)
def test_with_raft_voters_set_any_desired_count_that_provides_enough_voters_passes(
    voters: str, tasks: int, state: str
) -> None:
    """``voters`` is a fixed number of voters, or ``odd`` for the largest odd number that the tasks
    allow. The default minimum is three voters."""
    expected = build_expected(raft=replace(EXPECTED.raft, voters=voters))
    assert (
        run_checks(fit(**override_service(desired=tasks)), expected)["service/desired count"].state
        == state
    )


def test_before_install_only_adopted_listeners_must_exist() -> None:
    there = replace(bare(), balancer=fit().balancer, listeners=QueryResult(()))
    expected = build_expected(
        adopt=Adopt(load_balancer="arn:lb", production_listener="arn:listener/80")
    )
    checks = run_checks(there, expected)
    assert checks["traffic/production listener"].state is CheckState.FAIL
    assert checks["traffic/test listener"].state is CheckState.SKIP
    early = replace(there, listeners=fit().listeners)
    assert run_checks(early, expected)["traffic/test listener"].state is CheckState.OK


def test_a_task_definitions_repr_omits_environment_variable_values() -> None:
    definition = override_container(environment={"DB_PASS": "hunter2"})["definition"].required
    assert definition.short_name in repr(definition)
    assert "hunter2" not in repr(definition)


def test_the_function_for_slack_is_expected_only_with_a_webhook() -> None:
    expected, _ = build_case({}, notifications={"slack_secret": "webhook"})
    assert expected.functions == (*EXPECTED.functions, "app-slack")


def test_an_adopted_service_generates_no_secrets_and_lists_each_existing_secret_once() -> None:
    adopt = {"service": True, "secrets": {"USER": "login#user", "PASS": "login#password"}}
    expected, _ = build_case({}, adopt=adopt, raft={"secret": "etcd"})
    assert expected.generated_secrets == ()
    # app/database comes from the healthy configuration.
    assert expected.given_secrets == ("app/database", "etcd", "login")


@pytest.mark.parametrize(
    ("image", "state"),
    [
        (f"{OWN_REPOSITORY}:latest", CheckState.FAIL),
        (f"{OWN_REPOSITORY}:dev-7", CheckState.FAIL),
        (OWN_REPOSITORY, CheckState.FAIL),
        (f"{OWN_REPOSITORY}:v1", CheckState.OK),
        (f"{OWN_REPOSITORY}:latest@{DIGEST}", CheckState.OK),
        ("ghcr.io/owner/app:latest", CheckState.OK),
    ],
)
def test_the_tags_check_fails_if_the_live_image_uses_a_tag_excluded_from_immutability(image, state):
    # Tags are immutable, except those that match these two patterns.
    repository = QueryResult(Repository(True, OWN_REPOSITORY, ("latest", "dev-*")))
    assert (
        run_checks(fit(repository=repository, **override_container(image=image)))[
            "images/tags"
        ].state
        is state
    )
