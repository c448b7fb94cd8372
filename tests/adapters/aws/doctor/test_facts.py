"""All other facts: images, secrets, topic, functions, listeners."""

from __future__ import annotations

import json
import types
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.doctor.aws import (
    account,
    codedeploy,
    ecs,
    functions,
    images,
    load_balancer,
    notifications,
    snapshot_bucket,
)
from quorumshift.doctor.checks import Fact
from quorumshift.doctor.facts import Identity
from tests.adapters.aws.api import Api
from tests.adapters.aws.doctor.answers import REGION, answering
from tests.domain.doctor.fit_account import EXPECTED


def test_secrets_are_described_and_never_read(clients: Any) -> None:
    secrets = clients("secretsmanager")
    for name in ("kept", "dying"):
        secrets.create_secret(Name=name, SecretString="hunter2")
    secrets.delete_secret(SecretId="dying")
    assert notifications.secret(clients, "kept").value is True
    assert notifications.secret(clients, "dying").value is False
    assert notifications.secret(clients, "none").absent
    api = Api("secretsmanager", describe_secret={"Name": "kept"})
    notifications.secret(answering(secretsmanager=api), "kept")
    assert [name for name, _ in api.calls] == ["describe_secret"]


def test_images_and_their_repository(clients: Any) -> None:
    ecr = clients("ecr")
    assert images.repository(clients, EXPECTED).absent
    assert images.image(clients, "app", None, "v1").absent
    ecr.create_repository(repositoryName="app", imageTagMutability="IMMUTABLE")
    assert images.repository(clients, EXPECTED).there.immutable
    assert images.image(clients, "app", None, "v1").absent
    manifest = json.dumps(
        {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json"}
    )
    ecr.put_image(repositoryName="app", imageManifest=manifest, imageTag="v1")
    digest = images.image(clients, "app", None, "v1").there
    assert images.image(clients, "app", "123456789012", digest).value == digest


@pytest.mark.parametrize("status", ["ACTIVE", "ARCHIVED", "ACTIVATING"])
def test_an_image_in_the_archive_is_not_there_to_be_pulled(status: str) -> None:
    detail = {"imageDigest": PINNED, "imageStatus": status}
    ecr = Api("ecr", describe_images={"imageDetails": [detail]})
    assert images.image(answering(ecr=ecr), "app", None, "v1").absent is (status != "ACTIVE")


def test_a_topic_an_identity_provider_and_a_parameter(clients: Any) -> None:
    arn = clients("sns").create_topic(Name="told")["TopicArn"]
    assert notifications.topic(clients, arn).there.confirmed == 0
    clients("sns").subscribe(TopicArn=arn, Protocol="email", Endpoint="ada@example.com")
    assert notifications.topic(clients, arn).there.confirmed == 1
    assert notifications.topic(clients, f"{arn}-not").absent
    assert account.github(clients).absent
    clients("iam").create_open_id_connect_provider(
        Url="https://token.actions.githubusercontent.com", ThumbprintList=["0" * 40]
    )
    assert account.github(clients).value
    assert account.bootstrap(clients).absent
    clients("ssm").put_parameter(Name=account.BOOTSTRAP, Value="21", Type="String")
    assert account.bootstrap(clients).value == "21"


def test_a_subscription_without_an_arn_waits_to_be_confirmed() -> None:
    listed = [
        {"SubscriptionArn": "PendingConfirmation"},
        {"SubscriptionArn": "arn:aws:sns:x:1:t:2"},
    ]
    api = Api(
        "sns",
        get_topic_attributes={"Attributes": {}},
        list_subscriptions_by_topic={"Subscriptions": listed},
    )
    found = notifications.topic(answering(sns=api), "arn:t").there
    assert (found.confirmed, found.pending) == (1, 1)


def test_the_rolling_controller_is_what_ecs_leaves_out() -> None:
    service = {"serviceName": "app", "status": "ACTIVE", "desiredCount": 3, "runningCount": 2}
    api = Api("ecs", describe_services={"services": [service]})
    found = ecs.service(answering(ecs=api), EXPECTED).there
    assert (found.controller, found.running, found.primary) == ("ECS", 2, None)
    gone = Api("ecs", describe_services={"services": [{**service, "status": "INACTIVE"}]})
    assert ecs.service(answering(ecs=gone), EXPECTED).absent


def test_what_is_switched_off_in_a_deployment_group_is_told_as_that() -> None:
    off = {
        "autoRollbackConfiguration": {"enabled": False, "events": ["DEPLOYMENT_FAILURE"]},
        "alarmConfiguration": {"enabled": False, "alarms": [{"name": "slow"}]},
    }
    api = Api("codedeploy", get_deployment_group={"deploymentGroupInfo": off})
    found = codedeploy.group(answering(codedeploy=api), EXPECTED).there
    assert (found.rollback, found.alarms, found.alarms_off) == (frozenset(), ("slow",), True)


def test_what_no_function_has_reserved_is_told() -> None:
    limits = {"ConcurrentExecutions": 1000, "UnreservedConcurrentExecutions": 988}
    api = Api("lambda", get_account_settings={"AccountLimit": limits, "AccountUsage": {}})
    assert functions.unreserved(answering(**{"lambda": api})).value == 988


def test_a_listener_that_forwards_to_one_group_gives_it_all() -> None:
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
    balancer = Fact(types.SimpleNamespace(arn="arn:lb"))
    (found,) = load_balancer.listeners(answering(elbv2=api), EXPECTED, balancer).there
    assert (found.weights, found.sticky) == ({"arn:g": 1}, False)
    assert (found.protocol, found.ruled) == ("HTTPS", frozenset({"arn:other"}))


def test_on_a_shared_listener_the_rule_of_our_groups_is_read() -> None:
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
    balancer = Fact(types.SimpleNamespace(arn="arn:lb"))
    described = replace(EXPECTED.configuration.deployment, engine="ecs")
    by_ecs = replace(EXPECTED, configuration=replace(EXPECTED.configuration, deployment=described))
    (found,) = load_balancer.listeners(answering(elbv2=api), by_ecs, balancer).there
    assert (found.weights, found.ruled) == ({mine: 1}, frozenset({theirs}))


@pytest.mark.parametrize(
    ("state", "trouble"),
    [
        ({}, ""),
        ({"State": "Inactive"}, ""),
        ({"State": "Pending", "StateReason": "creating"}, "Pending creating"),
        ({"State": "Active", "LastUpdateStatus": "Failed"}, "its update failed: no reason given"),
    ],
)
def test_a_function_that_cannot_be_called_says_why(state: dict[str, str], trouble: str) -> None:
    api = Api("lambda", get_function={"Configuration": state})
    clients = answering(**{"lambda": api})
    assert functions.function(clients, "f").there.trouble == trouble


ECR = "123456789012.dkr.ecr.us-east-1.amazonaws.com"


PINNED = "sha256:" + "1" * 64


@pytest.mark.parametrize(
    ("image", "which"),
    [
        (f"{ECR}/team/app@{PINNED}", PINNED),
        (f"{ECR}/team/app:v2", "v2"),
        (f"{ECR}/team/app:v2@{PINNED}", PINNED),
        ("123456789012.dkr.ecr-fips.us-east-1.amazonaws.com/team/app:v2", "v2"),
        ("123456789012.dkr-ecr.us-east-1.on.aws/team/app:v2", "v2"),
    ],
)
def test_an_image_is_looked_for_in_its_own_registry(image: str, which: str) -> None:
    identity = Identity("210987654321", "arn:aws:iam::210987654321:user/ada", REGION)
    container = types.SimpleNamespace(name="app", image=image)
    definition: Any = types.SimpleNamespace(containers=(container,))
    found = images.live_image(identity, definition, "app")
    assert found == ("123456789012", "team/app", which)
    for elsewhere in ("nginx", "nginx:1", ECR.replace("us-east-1", "eu-west-1") + "/team/app:v2"):
        container.image = elsewhere
        assert images.live_image(identity, definition, "app") is None


def test_a_bucket_for_snapshots_is_closed_only_if_its_settings_say_so(clients: Any) -> None:
    s3 = clients("s3")
    assert snapshot_bucket.closed(clients, "app-snapshots").absent
    s3.create_bucket(Bucket="app-snapshots")
    assert not snapshot_bucket.closed(clients, "app-snapshots").there
    names = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")
    for blocked in (names[:3], names):
        settings = {name: name in blocked for name in names}
        s3.put_public_access_block(Bucket="app-snapshots", PublicAccessBlockConfiguration=settings)
        assert snapshot_bucket.closed(clients, "app-snapshots").there is (blocked == names)


def test_a_function_knows_the_bucket_for_snapshots() -> None:
    variables = {"QUORUMSHIFT_SNAPSHOTS": "app-snapshots"}
    for environment, bucket in (({"Variables": variables}, "app-snapshots"), ({}, "")):
        api = Api("lambda", get_function={"Configuration": {"Environment": environment}})
        found = functions.function(answering(**{"lambda": api}), "app-observe")
        assert found.there.snapshots == bucket


@pytest.mark.parametrize(("path", "short"), [("app", True), ("cluster/app", False)])
def test_a_short_arn_of_the_service_is_noticed(path: str, short: bool) -> None:
    arn = f"arn:aws:ecs:us-east-1:123456789012:service/{path}"
    found = {"serviceArn": arn, "status": "ACTIVE", "desiredCount": 3, "runningCount": 3}
    api = Api("ecs", describe_services={"services": [found]})
    assert ecs.service(answering(ecs=api), EXPECTED).there.short_arn is short


def test_a_deregistered_revision_is_described_but_does_not_count(clients: Any) -> None:
    container = {"name": "app", "image": "app:v1", "memory": 512}
    made = clients("ecs").register_task_definition(family="app", containerDefinitions=[container])
    arn = made["taskDefinition"]["taskDefinitionArn"]
    service: Any = Fact(types.SimpleNamespace(primary=types.SimpleNamespace(definition=arn)))
    assert ecs.definition(clients, service).there.short == "app:1"
    clients("ecs").deregister_task_definition(taskDefinition=arn)
    assert ecs.definition(clients, service).absent
