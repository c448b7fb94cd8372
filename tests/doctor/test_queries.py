"""Tests the queries with which ``doctor`` reads an AWS account, against moto or a scripted ``Api``.

``fit(…)`` builds the query results of a healthy account, with optional overrides.

``aws[read_x]`` runs a query and returns a ``QueryResult``. Its ``value`` (or ``required``) is what
was read, ``absent`` means that the resource doesn't exist, and ``unknown`` is why the query failed.
``look_up(call, code)`` treats the given error code as absence.
"""

import json
import threading
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import botocore.exceptions
import pytest
from botocore.parsers import ResponseParserError
from moto import mock_aws

from awsstage.core.world import ACCOUNT
from awsstage.testing import service_deployments
from awsstage.testing.service_deployments import TrafficShiftingService
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.functions import ObserveFunction
from quorumshift.adapters.aws.load_balancer import ListenerRule
from quorumshift.config.adopt import Adopt
from quorumshift.doctor.account import (
    BOOTSTRAP_PARAMETER,
    fetch_secret_usability,
    read_bootstrap,
    read_github,
)
from quorumshift.doctor.checks import CheckState, QueryResult
from quorumshift.doctor.deployment import fetch_function, read_setup
from quorumshift.doctor.diagnose import diagnose, gather_facts, list_all_queries
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.images import read_first_image, read_live_image, read_repository
from quorumshift.doctor.notifications import read_topic
from quorumshift.doctor.queries import Aws, Identity, look_up, query
from quorumshift.doctor.quotas import read_unreserved
from quorumshift.doctor.raft import read_failure, read_observation, read_snapshots
from quorumshift.doctor.roles import (
    Permission,
    fetch_role,
    list_execution_permissions,
    read_denied,
    read_roles,
    simulate_permissions,
)
from quorumshift.doctor.service import read_definition, read_service
from quorumshift.doctor.traffic import _find_other_groups, read_listeners, read_targets
from quorumshift.doctor.vpc import read_endpoints, read_security_groups, read_subnets, read_vpc
from quorumshift.domain.cluster.state import ClusterState as ClusterLook
from quorumshift.domain.ecs.services import NetworkPlacement
from quorumshift.domain.ecs.task_definitions import Definition
from quorumshift.domain.errors import ObservationFailed, Transient
from tests.adapters.aws.api import Api, make_client_error
from tests.adapters.aws.loopback import get_shared_session
from tests.doctor.accounts import BALANCER, DEPLOYMENT_GROUP, EXPECTED, OBSERVE, build_expected, fit
from tests.doctor.broken_accounts import override_container, override_task_set
from tests.doctor.golden_files import run_check_group
from tests.domain.cluster_builder import cluster

pytestmark = pytest.mark.extended

shifting = service_deployments.service

REGION = "us-east-1"
IDENTITY = Identity("123456789012", "arn:aws:iam::123456789012:user/ada", REGION)
DIGEST = "sha256:" + "1" * 64
ECR = "123456789012.dkr.ecr.us-east-1.amazonaws.com"


@pytest.fixture
def clients() -> Iterator[Any]:
    """Yield a function that creates a moto client for an AWS service."""
    with mock_aws():
        yield lambda name: get_shared_session().create_client(name, region_name=REGION)


def make_scripted_clients(**apis: Api) -> Any:
    return lambda name: Client(lambda: apis[name])


def build_query_runner(
    clients: Any, expected: Expected = EXPECTED, observe: Any = None, **preset_results: Any
) -> Aws:
    """Return an ``Aws``. Each keyword argument presets a query's result, so that the query doesn't
    run."""
    aws, preset_results = (
        Aws(clients, REGION, observe, expected),
        {"identity": QueryResult(IDENTITY), **preset_results},
    )
    by_name = {registered_query.name: registered_query for registered_query in list_all_queries()}
    aws.answers |= {by_name[f"read_{name}"]: result for name, result in preset_results.items()}
    return aws


def build_live_definition(**changed: Any) -> QueryResult[Definition]:
    return override_container(**changed)["definition"]


def build_network_query_runner(clients: Any, placement: NetworkPlacement, **adopt: Any) -> Aws:
    """Return an ``Aws`` that finds the network through a load balancer's placement and the
    ``adopt`` keys."""
    balancer = QueryResult(replace(BALANCER, placement=placement))
    return build_query_runner(
        clients,
        build_expected(adopt=Adopt(**adopt)),
        service=QueryResult(),
        functions={},
        balancer=balancer,
    )


def test_queries_run_concurrently_and_a_shared_dependency_runs_once() -> None:
    both, runs = threading.Barrier(2, timeout=60), []
    shared = query()(lambda _: runs.append(1))

    def waits(aws: Aws) -> Any:
        both.wait()
        return aws[shared]

    aws = build_query_runner(make_scripted_clients())
    aws.each(Aws.__getitem__, [query()(waits), query()(waits)])
    assert runs == [1]


def build_access_denied_error(action: str) -> Exception:
    error: Exception = botocore.exceptions.ClientError(
        {
            "Error": {
                "Code": "AccessDeniedException",
                "Message": f"User: arn:u is not authorized to perform: {action} on resource: *",
            }
        },
        "Operation",
    )
    return error


def make_failing_call(error: Exception) -> Any:
    def ask() -> None:
        raise error

    return ask


@pytest.mark.parametrize(
    ("error", "says"),
    [
        (
            build_access_denied_error("ecs:DescribeServices"),
            "not allowed: missing IAM permission ecs:DescribeServices",
        ),
        (
            make_client_error("UnauthorizedOperation", "DescribeSubnets"),
            "missing IAM permission DescribeSubnets",
        ),
        (Transient("AWS could not serve x: slow down; try again"), "slow down"),
        (botocore.exceptions.NoCredentialsError(), "credentials"),
        # An unknown error code. The fake error's message is "<code> was said".
        (make_client_error("Unheard", "GetRole"), "GetRole: Unheard: Unheard was said"),
        (ValueError("Invalid endpoint: nowhere"), "nowhere"),
        (ResponseParserError("Unable to parse response: <html>"), "Unable to parse response"),
    ],
)
def test_a_failed_query_returns_no_value_and_the_reason(error: Exception, says: str) -> None:
    found = look_up(make_failing_call(error), "Missing")
    assert found.value is None
    assert says in found.unknown


def test_only_the_expected_error_code_marks_a_resource_absent_even_when_wrapped() -> None:
    assert look_up(make_failing_call(make_client_error("Missing")), "Missing").absent
    wrapped = ObservationFailed("the service is not deployed here")
    wrapped.__cause__ = make_client_error("Missing")
    assert look_up(make_failing_call(wrapped), "Missing").absent
    assert not look_up(make_failing_call(wrapped), "Else").absent


class FakeObserveFunction(ObserveFunction):
    """Returns the given cluster state, or raises the given error. Listing deployments is denied."""

    def __init__(self, answer: ClusterLook | ObservationFailed) -> None:
        self._answer = answer

    def under_way(self) -> str | None:
        raise ObservationFailed("AWS refused ListDeployments") from build_access_denied_error(
            "codedeploy:ListDeployments"
        )

    def observe(self, deployment: str | None) -> ClusterLook:
        if isinstance(self._answer, ClusterLook):
            return self._answer
        raise self._answer


class DenyingAccount:
    """A fake ``Account`` that denies every call except GetCallerIdentity."""

    region = REGION

    def client(self, service: str, read_seconds: int) -> Any:
        assert read_seconds <= 10
        if service == "sts":
            identity = {"Account": "123456789012", "Arn": "arn:aws:iam::123456789012:user/ada"}
            return Api("sts", get_caller_identity=identity)
        return Client(lambda: _DenyingClient(service))


class _DenyingClient:
    def __init__(self, service: str) -> None:
        self._service = service
        self.meta = Api(service).meta

    def __getattr__(self, name: str) -> Any:
        action = f"{self._service}:{''.join(part.title() for part in name.split('_'))}"
        return lambda **_: make_failing_call(build_access_denied_error(action))()


def test_without_permissions_checks_are_skipped_with_the_missing_action_and_none_fail() -> None:
    facts = gather_facts(
        DenyingAccount(), FakeObserveFunction(ClusterLook(cluster(), stopped=False)), EXPECTED
    )
    groups = diagnose(EXPECTED, facts)
    checks = [check for group in groups for check in group.checks]
    assert not [check for check in checks if check.state is CheckState.FAIL]
    skip_reasons = " ".join(check.seen for check in checks if check.state is CheckState.SKIP)
    for action in ("ecs:DescribeServices", "elbv2:DescribeLoadBalancers", "ssm:GetParameter"):
        assert f"missing IAM permission {action}" in skip_reasons


def test_an_observe_function_error_is_distinguished_from_a_denied_invocation() -> None:
    refused = ObservationFailed("AWS refused Invoke")
    refused.__cause__ = build_access_denied_error("lambda:InvokeFunction")
    for error, unknown, failure in (
        (ObservationFailed("it failed: Timeout"), "", "it failed: Timeout"),
        (refused, "not allowed: missing IAM permission lambda:InvokeFunction", None),
    ):
        aws = build_query_runner(make_scripted_clients(), observe=FakeObserveFunction(error))
        assert (aws[read_observation], aws[read_failure]) == (
            QueryResult(unknown=unknown),
            QueryResult(failure),
        )


def test_a_secrets_usability_is_checked_without_reading_its_value(clients: Any) -> None:
    secrets = clients("secretsmanager")
    for name in ("kept", "dying"):
        secrets.create_secret(Name=name, SecretString="hunter2")
    secrets.delete_secret(SecretId="dying")
    assert fetch_secret_usability(clients, "kept").value is True
    assert fetch_secret_usability(clients, "dying").value is False
    assert fetch_secret_usability(clients, "none").absent
    api = Api("secretsmanager", describe_secret={"Name": "kept"})
    fetch_secret_usability(make_scripted_clients(secretsmanager=api), "kept")
    assert [name for name, _ in api.calls] == ["describe_secret"]


def test_the_repository_and_image_queries_report_absence_until_the_resources_exist(
    clients: Any,
) -> None:
    ecr = clients("ecr")
    assert build_query_runner(clients)[read_repository].absent
    assert build_query_runner(clients)[read_first_image].absent
    ecr.create_repository(repositoryName="app", imageTagMutability="IMMUTABLE")
    assert build_query_runner(clients)[read_repository].required.immutable
    assert build_query_runner(clients)[read_first_image].absent
    manifest = json.dumps(
        {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json"}
    )
    # The configuration's first image is app:v1.
    ecr.put_image(repositoryName="app", imageManifest=manifest, imageTag="v1")
    digest = build_query_runner(clients)[read_first_image].required
    assert (
        build_query_runner(clients, definition=build_live_definition(image=f"{ECR}/app@{digest}"))[
            read_live_image
        ].value
        == digest
    )


@pytest.mark.parametrize("status", ["ACTIVE", "ARCHIVED", "ACTIVATING"])
def test_an_archived_or_activating_ecr_image_counts_as_absent(status: str) -> None:
    detail = {"imageDigest": DIGEST, "imageStatus": status}
    ecr = Api("ecr", describe_images={"imageDetails": [detail]})
    assert build_query_runner(make_scripted_clients(ecr=ecr))[read_first_image].absent is (
        status != "ACTIVE"
    )


def test_the_sns_topic_oidc_provider_and_cdk_bootstrap_version_are_read_once_created(
    clients: Any,
) -> None:
    assert build_query_runner(clients)[read_topic].absent
    arn = clients("sns").create_topic(Name=EXPECTED.names.topic)["TopicArn"]
    assert build_query_runner(clients)[read_topic].required.confirmed == 0
    clients("sns").subscribe(TopicArn=arn, Protocol="email", Endpoint="ada@example.com")
    assert build_query_runner(clients)[read_topic].required.confirmed == 1
    assert build_query_runner(clients)[read_github].absent
    clients("iam").create_open_id_connect_provider(
        Url="https://token.actions.githubusercontent.com", ThumbprintList=["0" * 40]
    )
    assert build_query_runner(clients)[read_github].value
    assert build_query_runner(clients)[read_bootstrap].absent
    clients("ssm").put_parameter(Name=BOOTSTRAP_PARAMETER, Value="21", Type="String")
    assert build_query_runner(clients)[read_bootstrap].value == "21"


def test_subscriptions_are_counted_by_state() -> None:
    listed = [
        {"SubscriptionArn": "PendingConfirmation"},
        {"SubscriptionArn": "Deleted"},
        {"SubscriptionArn": "arn:aws:sns:x:1:t:2"},
    ]
    api = Api(
        "sns",
        get_topic_attributes={"Attributes": {}},
        list_subscriptions_by_topic={"Subscriptions": listed},
    )
    found = build_query_runner(make_scripted_clients(sns=api))[read_topic].required
    assert (found.confirmed, found.pending, found.unsubscribed) == (1, 1, 1)


def test_the_controller_defaults_to_ecs_and_an_inactive_service_counts_as_absent() -> None:
    service = {"serviceName": "app", "status": "ACTIVE", "desiredCount": 3, "runningCount": 2}
    api = Api("ecs", describe_services={"services": [service]})
    found = build_query_runner(make_scripted_clients(ecs=api))[read_service].required
    assert (found.controller, found.running, found.primary) == ("ECS", 2, None)
    gone = Api("ecs", describe_services={"services": [{**service, "status": "INACTIVE"}]})
    assert build_query_runner(make_scripted_clients(ecs=gone))[read_service].absent


def test_a_deployment_groups_disabled_rollback_and_alarms_are_read_as_disabled() -> None:
    off = {
        "autoRollbackConfiguration": {"enabled": False, "events": ["DEPLOYMENT_FAILURE"]},
        "alarmConfiguration": {"enabled": False, "alarms": [{"name": "slow"}]},
    }
    api = Api("codedeploy", get_deployment_group={"deploymentGroupInfo": off})
    found = build_query_runner(make_scripted_clients(codedeploy=api))[read_setup].required
    assert (found.rollback, found.alarms, found.alarms_off) == (frozenset(), ("slow",), True)


def test_unreserved_lambda_concurrency_is_read_from_the_account_settings() -> None:
    limits = {"ConcurrentExecutions": 1000, "UnreservedConcurrentExecutions": 988}
    api = Api("lambda", get_account_settings={"AccountLimit": limits, "AccountUsage": {}})
    assert (
        build_query_runner(make_scripted_clients(**{"lambda": api}))[read_unreserved].value == 988
    )


def test_a_listeners_default_target_group_is_read_separately_from_its_rules_groups() -> None:
    action = {"Type": "forward", "TargetGroupArn": "arn:g"}
    listener = {
        "ListenerArn": "arn:l",
        "Port": 443,
        "Protocol": "HTTPS",
        "DefaultActions": [action],
    }
    elsewhere = {"Type": "forward", "TargetGroupArn": "arn:other"}
    rules = [
        {"IsDefault": True, "Actions": [action]},
        {"IsDefault": False, "Actions": [elsewhere]},
        {"IsDefault": False, "Actions": [{"Type": "redirect"}]},
    ]
    api = Api(
        "elbv2", describe_listeners={"Listeners": [listener]}, describe_rules={"Rules": rules}
    )
    (found,) = build_query_runner(
        make_scripted_clients(elbv2=api),
        EXPECTED,
        balancer=QueryResult(BALANCER),
        setup=QueryResult(),
    )[read_listeners].required
    # An action with a single target group gives it the weight 1.
    assert found.route.weights == {"arn:g": 1}
    assert (found.protocol, _find_other_groups(found)) == ("HTTPS", {"arn:other"})


def test_a_shared_listeners_weights_come_from_the_rule_for_the_services_target_groups() -> None:
    names = EXPECTED.names
    mine, theirs = (f"arn:targetgroup/{name}/1" for name in (names.green, "another"))
    listener = {"ListenerArn": "arn:l", "Port": 443, "Protocol": "HTTPS", "DefaultActions": []}
    rules = [
        {"Priority": priority, "Actions": [{"Type": "forward", "TargetGroupArn": group}]}
        for priority, group in (("1", theirs), ("2", mine))
    ]
    api = Api(
        "elbv2", describe_listeners={"Listeners": [listener]}, describe_rules={"Rules": rules}
    )
    described = replace(EXPECTED.configuration.deployment, engine="ecs")
    by_ecs = replace(EXPECTED, configuration=replace(EXPECTED.configuration, deployment=described))
    (found,) = build_query_runner(
        make_scripted_clients(elbv2=api),
        by_ecs,
        balancer=QueryResult(BALANCER),
        setup=QueryResult(),
    )[read_listeners].required
    assert (found.route.weights, _find_other_groups(found)) == ({mine: 1}, {theirs})


@pytest.mark.parametrize(
    ("state", "problem"),
    [
        ({}, ""),
        ({"State": "Inactive"}, ""),
        ({"State": "Pending", "StateReason": "creating"}, "Pending creating"),
        ({"State": "Active", "LastUpdateStatus": "Failed"}, "last update failed: no reason given"),
    ],
)
def test_a_pending_or_failed_lambda_function_has_a_problem_but_an_inactive_one_does_not(
    state: dict[str, str], problem: str
) -> None:
    api = Api("lambda", get_function={"Configuration": state})
    clients = make_scripted_clients(**{"lambda": api})
    assert fetch_function(clients, "f").required.problem == problem


@pytest.mark.parametrize(
    ("image", "which"),
    [
        (f"{ECR}/team/app@{DIGEST}", DIGEST),
        (f"{ECR}/team/app:v2", "v2"),
        (f"{ECR}/team/app:v2@{DIGEST}", DIGEST),
        ("123456789012.dkr.ecr-fips.us-east-1.amazonaws.com/team/app:v2", "v2"),
        ("123456789012.dkr-ecr.us-east-1.on.aws/team/app:v2", "v2"),
    ],
)
def test_the_live_image_is_looked_up_by_digest_or_tag_only_in_the_regions_ecr(
    image: str, which: str
) -> None:
    ecr = Api("ecr", describe_images={"imageDetails": [{"imageDigest": DIGEST}]})
    for elsewhere in ("nginx", "nginx:1", ECR.replace("us-east-1", "eu-west-1") + "/team/app:v2"):
        assert build_query_runner(
            make_scripted_clients(), definition=build_live_definition(image=elsewhere)
        )[read_live_image].unknown
    assert build_query_runner(
        make_scripted_clients(ecr=ecr), definition=build_live_definition(image=image)
    )[read_live_image].value
    (asked,) = ecr.asked("describe_images")
    assert (asked["registryId"], asked["repositoryName"]) == ("123456789012", "team/app")
    assert [*asked["imageIds"][0].values()] == [which]


def test_the_snapshot_bucket_counts_as_private_only_with_all_four_public_access_blocks(
    clients: Any,
) -> None:
    s3 = clients("s3")
    functions = {EXPECTED.observe: QueryResult(replace(OBSERVE, snapshots="app-snapshots"))}
    assert build_query_runner(clients, functions=functions)[read_snapshots].absent
    s3.create_bucket(Bucket="app-snapshots")
    assert not build_query_runner(clients, functions=functions)[read_snapshots].required
    names = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")
    for blocked in (names[:3], names):
        settings = {name: name in blocked for name in names}
        s3.put_public_access_block(Bucket="app-snapshots", PublicAccessBlockConfiguration=settings)
        assert build_query_runner(clients, functions=functions)[read_snapshots].required is (
            blocked == names
        )


def test_the_snapshot_bucket_name_is_read_from_the_functions_environment() -> None:
    variables = {"QUORUMSHIFT_SNAPSHOTS": "app-snapshots"}
    for environment, bucket in (({"Variables": variables}, "app-snapshots"), ({}, "")):
        api = Api("lambda", get_function={"Configuration": {"Environment": environment}})
        found = fetch_function(make_scripted_clients(**{"lambda": api}), "app-observe")
        assert found.required.snapshots == bucket


@pytest.mark.parametrize(("path", "short"), [("app", True), ("cluster/app", False)])
def test_a_service_arn_without_the_cluster_name_is_detected_as_short(
    path: str, short: bool
) -> None:
    arn = f"arn:aws:ecs:us-east-1:123456789012:service/{path}"
    found = {"serviceArn": arn, "status": "ACTIVE", "desiredCount": 3, "runningCount": 3}
    api = Api("ecs", describe_services={"services": [found]})
    service = build_query_runner(make_scripted_clients(ecs=api))[read_service]
    checks = run_check_group("service", EXPECTED, fit(service=service)).checks
    assert any(check.name == "ARN of the service" for check in checks) is short


def test_a_deregistered_revision_counts_as_absent(clients: Any) -> None:
    container = {"name": "app", "image": "app:v1", "memory": 512}
    made = clients("ecs").register_task_definition(family="app", containerDefinitions=[container])
    arn = made["taskDefinition"]["taskDefinitionArn"]
    service = override_task_set(definition=arn)
    assert build_query_runner(clients, **service)[read_definition].required.short_name == "app:1"
    clients("ecs").deregister_task_definition(taskDefinition=arn)
    assert build_query_runner(clients, **service)[read_definition].absent


def test_a_target_groups_protocol_version_is_read_and_defaults_to_http1():
    group = {"TargetGroupArn": "arn:group", "TargetGroupName": "blue", "TargetType": "ip"}
    elbv2 = Api(
        "elbv2",
        describe_target_groups={"TargetGroups": [group, group | {"ProtocolVersion": "GRPC"}]},
        describe_target_group_attributes={"Attributes": []},
        describe_target_health={"TargetHealthDescriptions": []},
    )
    found = build_query_runner(make_scripted_clients(elbv2=elbv2))[read_targets].required
    assert [one.protocol for one in found] == ["HTTP1", "GRPC"]


def create_network(ec2: Any) -> tuple[dict[str, str], str]:
    """Create a VPC with subnets that route to a NAT gateway, to an internet gateway, and nowhere.

    Return the IDs by name, and the NAT gateway's public address.
    """
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    ids = {"vpc": vpc}
    for index, name in enumerate(("nat", "public", "nowhere")):
        response = ec2.create_subnet(
            VpcId=vpc, CidrBlock=f"10.0.{index}.0/24", AvailabilityZone="us-east-1a"
        )
        ids[name] = response["Subnet"]["SubnetId"]
    gateway = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    ec2.attach_internet_gateway(InternetGatewayId=gateway, VpcId=vpc)
    address = ec2.allocate_address(Domain="vpc")
    nat = ec2.create_nat_gateway(SubnetId=ids["public"], AllocationId=address["AllocationId"])
    for name, route_target in (
        ("nat", {"NatGatewayId": nat["NatGateway"]["NatGatewayId"]}),
        ("public", {"GatewayId": gateway}),
    ):
        table = ec2.create_route_table(VpcId=vpc)["RouteTable"]["RouteTableId"]
        ec2.create_route(RouteTableId=table, DestinationCidrBlock="0.0.0.0/0", **route_target)
        ec2.associate_route_table(RouteTableId=table, SubnetId=ids[name])
    return ids, address["PublicIp"]


def test_default_routes_are_read_from_route_tables(clients: Any) -> None:
    ids, address = create_network(clients("ec2"))
    place = NetworkPlacement((ids["nat"], ids["public"], ids["nowhere"]))
    found = build_network_query_runner(
        clients, place, vpc=ids["vpc"], private_subnets=("subnet-12345678",)
    )
    subnets = found[read_subnets].required
    assert found[read_vpc].value == ids["vpc"]
    assert set(subnets) == {ids["nat"], ids["public"], ids["nowhere"]}  # the unknown ID is left out
    assert subnets[ids["nat"]].gateway.startswith("nat-")
    assert subnets[ids["nat"]].public_addresses == (address,)
    assert subnets[ids["public"]].gateway.startswith("igw-")
    assert subnets[ids["nowhere"]].gateway == ""


def test_a_subnet_without_its_own_route_table_uses_the_main_route_table(clients: Any) -> None:
    ec2 = clients("ec2")
    ids, _ = create_network(ec2)
    tables = ec2.describe_route_tables(Filters=[{"Name": "vpc-id", "Values": [ids["vpc"]]}])
    (main,) = (
        one["RouteTableId"]
        for one in tables["RouteTables"]
        if any(each.get("Main") for each in one["Associations"])
    )
    peer = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    ec2.create_route(RouteTableId=main, DestinationCidrBlock="0.0.0.0/0", GatewayId=peer)
    found = build_network_query_runner(clients, NetworkPlacement((ids["nowhere"],)))
    assert found[read_subnets].required[ids["nowhere"]].gateway == peer


def test_inbound_and_outbound_security_group_rules_are_read(clients: Any) -> None:
    ec2 = clients("ec2")
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    one, other = (
        ec2.create_security_group(VpcId=vpc, GroupName=name, Description=name)["GroupId"]
        for name in ("one", "other")
    )
    ec2.authorize_security_group_ingress(
        GroupId=one,
        IpPermissions=[
            {
                "IpProtocol": "tcp",
                "FromPort": 2379,
                "ToPort": 2380,
                "UserIdGroupPairs": [{"GroupId": other}],
            }
        ],
    )
    found = build_network_query_runner(
        clients, NetworkPlacement((), (one,)), tasks_security_group=other
    )[read_security_groups].required
    (rule,) = found[one].inbound
    assert (rule.first, rule.last) == (2379, 2380)
    assert rule.groups == {other}
    (everything,) = found[other].outbound  # EC2's default rule: all protocols and ports
    assert (everything.protocol, everything.first) == ("-1", -1)
    assert everything.cidrs == ("0.0.0.0/0",)


def test_a_nonexistent_vpc_subnet_and_security_group_are_reported_as_absent(clients: Any) -> None:
    found = build_network_query_runner(
        clients, NetworkPlacement(("subnet-12345678",), ("sg-1",)), vpc="vpc-12345678"
    )
    assert found[read_vpc].absent
    assert found[read_subnets].absent
    assert found[read_security_groups].absent


def test_available_vpc_endpoints_are_read_from_every_page_and_keyed_by_service() -> None:
    def describe(NextToken: str = "", **_: Any) -> dict[str, Any]:
        name = "ecr.dkr" if NextToken else "ecr.api"
        state = {"ServiceName": f"com.amazonaws.eu-west-1.{name}", "State": "available"}
        deleting = {"ServiceName": "com.amazonaws.eu-west-1.s3", "State": "deleting"}
        more = {} if NextToken else {"NextToken": "2"}
        return {"VpcEndpoints": [state, deleting], **more}

    ec2 = Api("ec2", describe_vpc_endpoints=describe, describe_vpcs={"Vpcs": [{"VpcId": "vpc-1"}]})
    found = build_network_query_runner(
        make_scripted_clients(ec2=ec2), NetworkPlacement(), vpc="vpc-1"
    )
    assert found[read_endpoints].required.keys() == {"ecr.api", "ecr.dkr"}


def test_a_roles_trusted_services_come_from_the_allow_statements_of_its_trust_policy(
    clients: Any,
) -> None:
    iam = clients("iam")
    trust = {
        "Version": "2012-10-17",
        "Statement": [
            {
                "Effect": "Allow",
                "Principal": {"Service": ["ecs-tasks.amazonaws.com", "lambda.amazonaws.com"]},
                "Action": "sts:AssumeRole",
            },
            {
                "Effect": "Deny",
                "Principal": {"Service": "codedeploy.amazonaws.com"},
                "Action": "sts:AssumeRole",
            },
        ],
    }
    made = iam.create_role(
        RoleName="tasks", Path="/app/", AssumeRolePolicyDocument=json.dumps(trust)
    )
    found = fetch_role(clients, made["Role"]["Arn"]).required
    assert found.trusts == {"ecs-tasks.amazonaws.com", "lambda.amazonaws.com"}
    assert fetch_role(clients, "arn:aws:iam::123456789012:role/nobody").absent


def test_an_iam_policy_simulation_reports_the_denied_action_and_resource() -> None:
    def evaluate(ResourceArns: list[str], **_: Any) -> dict[str, Any]:
        results = [
            {
                "EvalResourceName": arn,
                "EvalResourceDecision": "allowed" if arn.endswith("/t") else "implicitDeny",
            }
            for arn in ResourceArns
        ]
        result = {
            "EvalActionName": "iam:PassRole",
            "EvalDecision": "implicitDeny",
            "ResourceSpecificResults": results,
        }
        return {"EvaluationResults": [result]}

    iam = make_scripted_clients(iam=Api("iam", simulate_principal_policy=evaluate))
    iam.region = "us-east-1"
    role = "arn:aws:iam::123456789012:role/{}"
    asked = Permission("iam:PassRole", (role.format("t"), role.format("e")))
    found = simulate_permissions(iam, role.format("codedeploy"), [asked])
    assert found.value == ("iam:PassRole on role/e is denied",)


def test_the_execution_roles_permissions_are_simulated_with_complete_secret_arns() -> None:
    """The JSON key is stripped, a partial ARN gets a dummy suffix, and an SSM parameter is left
    out."""
    arn = "arn:aws:secretsmanager:us-east-1:123456789012:secret:app/{}"
    secrets = {"A": arn.format("one-a1B2c3:password::"), "B": arn.format("two"), "C": "parameter"}
    _, reads = list_execution_permissions(
        IDENTITY, EXPECTED, build_live_definition(secrets=secrets).required
    )
    assert reads.resources == (arn.format("one-a1B2c3"), arn.format("two-AAAAAA"))


def test_the_codedeploy_role_must_pass_task_roles_modify_rules_and_invoke_hooks() -> None:
    """``arn:t`` and ``arn:e`` are the task role and the execution role."""
    identity = Identity("123456789012", "arn:aws-cn:iam::123456789012:user/ada", "cn-north-1")
    production, test = fit().listeners.required
    listeners = QueryResult((replace(production, route=ListenerRule(arn="arn:rule")), test))
    aws = build_query_runner(
        make_scripted_clients(),
        identity=QueryResult(identity),
        definition=build_live_definition(),
        listeners=listeners,
    )
    asked = EXPECTED.engine.role_permissions(aws, DEPLOYMENT_GROUP)
    by_action = {one.action: one.resources for one in asked}
    assert by_action["iam:PassRole"] == ("arn:t", "arn:e")
    assert by_action["elasticloadbalancing:ModifyRule"] == ("arn:rule",)
    assert by_action["lambda:InvokeFunction"][0] == (
        "arn:aws-cn:lambda:cn-north-1:123456789012:function:app-before-install"
    )


def add_hooks(shifting: TrafficShiftingService, iam: Any, functions: set[str]) -> str:
    """Add lifecycle hooks to the service. Return the ARN of their role, which ECS can't assume."""
    stage = shifting.stage
    trust = {
        "Effect": "Allow",
        "Action": "sts:AssumeRole",
        "Principal": {"Service": "lambda.amazonaws.com"},
    }
    document = json.dumps({"Version": "2012-10-17", "Statement": [trust]})
    role_arn = iam.create_role(RoleName="calls", AssumeRolePolicyDocument=document)["Role"]["Arn"]
    hooks = [
        {"hookTargetArn": function_arn, "roleArn": role_arn, "lifecycleStages": ["PRE_SCALE_UP"]}
        for function_arn in functions
    ]
    shifting.ecs.update_service(
        cluster=stage.name,
        service=stage.name,
        deploymentConfiguration={
            "strategy": "BLUE_GREEN",
            "bakeTimeInMinutes": 0,
            "lifecycleHooks": hooks,
        },
    )
    return str(role_arn)


def test_the_hook_and_load_balancer_roles_are_checked_for_every_action_that_ecs_needs(
    shifting: TrafficShiftingService, monkeypatch: pytest.MonkeyPatch
) -> None:
    """``shifting`` is an ECS blue/green service in the simulated account. That account doesn't
    implement SimulatePrincipalPolicy, so the test only records those requests."""
    stage, iam = shifting.stage, shifting.stage.world.client("iam")
    usual = EXPECTED.configuration
    expected = build_expected(
        deployment=replace(usual.deployment, engine="ecs"),
        given_names=replace(usual.given_names, cluster=stage.name, service=stage.name),
    )
    functions = {f"arn:aws:lambda:{REGION}:{ACCOUNT}:function:{one}" for one in expected.hooks}
    hook_role = add_hooks(shifting, iam, functions)
    recorder = Api("iam", simulate_principal_policy={"EvaluationResults": []})
    monkeypatch.setattr(iam, "simulate_principal_policy", recorder.simulate_principal_policy)
    clients: Any = lambda name: Client(  # noqa: E731 # stands for the account
        lambda: iam if name == "iam" else stage.world.client(name)
    )
    aws = build_query_runner(
        clients, expected, definition=build_live_definition(), functions=fit().functions
    )
    facts = fit(setup=aws[read_setup], roles=aws[read_roles], denied=aws[read_denied])

    def asked(role: str) -> dict[str, set[str]]:
        return {
            one["ActionNames"][0].partition(":")[2]: set(one["ResourceArns"])
            for one in recorder.asked("simulate_principal_policy")
            if one["PolicySourceArn"] == role
        }

    assert asked(hook_role) == {"InvokeFunction": functions}
    reads = ("Listeners", "Rules", "TargetGroups", "TargetHealth")
    assert asked(shifting.role) == {
        **{f"Describe{what}": {"*"} for what in reads},
        "RegisterTargets": {stage.blue, stage.green},
        "DeregisterTargets": {stage.blue, stage.green},
        "ModifyRule": {shifting.production, shifting.test},
        "ModifyListener": {stage.production, stage.test},
    }
    checks = {one.name: one for one in run_check_group("roles", expected, facts).checks}
    assert checks["hook role"].state is CheckState.FAIL
    assert checks["hook role"].seen == "calls trusts lambda.amazonaws.com"
    assert checks["hook role may call the hooks"].state is CheckState.OK
