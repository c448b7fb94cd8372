"""Tests the S3 bucket for snapshots, and which Lambda functions may access it."""

import re

import pytest

from quorumshift.function_specs import FUNCTIONS
from quorumshift.names import RECOVER, Names
from quorumshift.states import SAVE_SNAPSHOT
from tests.infra.deployment.resources import get_function_role, index_functions_by_name
from tests.infra.template import Template, merge_stacks
from tests.synthesized import ETCD, SECURED, synthesized

pytestmark = pytest.mark.extended

NAMES = Names("sample")
VARIABLE = "QUORUMSHIFT_SNAPSHOTS"


@pytest.fixture(scope="module")
def saving() -> Template:
    """The sample service's template, with ``raft.snapshot_days = 30``."""
    return Template(merge_stacks(synthesized(ETCD, SECURED)))


def test_snapshot_bucket_is_private_encrypted_retained_and_expires_old_snapshots(
    saving: Template,
) -> None:
    ((name, bucket),) = [
        (name, one)
        for name, one in saving.of("AWS::S3::Bucket").items()
        if "SnapshotBucket" in name
    ]
    assert set(bucket["PublicAccessBlockConfiguration"].values()) == {True}
    assert bucket["BucketEncryption"]
    expiry, cleanup = bucket["LifecycleConfiguration"]["Rules"]
    assert (expiry["ExpirationInDays"], expiry["Status"]) == (30, "Enabled")
    assert cleanup["AbortIncompleteMultipartUpload"] == {"DaysAfterInitiation": 1}
    assert saving.resources[name]["DeletionPolicy"] == "RetainExceptOnCreate"
    variables = index_functions_by_name(saving)[NAMES.function(SAVE_SNAPSHOT)]["Environment"][
        "Variables"
    ]
    assert saving.target(variables[VARIABLE]) == name
    assert "BucketName" not in bucket, "a stack that is made again needs another one"


def test_only_recover_may_read_snapshots_and_it_may_write_only_those_after_a_restore(
    saving: Template,
) -> None:
    may = {
        state: {one: where for one, where in found.items() if one.startswith("s3:")}
        for state in FUNCTIONS
        for found in [saving.granted(get_function_role(saving, state))]
    }
    del may[SAVE_SNAPSHOT]["s3:ListBucket"], may[SAVE_SNAPSHOT]["s3:DeleteObject"]  # see below
    (where,) = {tuple(resources) for resources in may[SAVE_SNAPSHOT].values()}
    where_it_is = list(where)
    assert set(may.pop(SAVE_SNAPSHOT)) == {"s3:AbortMultipartUpload", "s3:PutObject"}
    assert re.search(r":s3:::.*SnapshotBucket.*/\*$", where[0])
    folders = ("*/after-restore", "*/before-restore", "final")
    writable = [where[0].replace("/*", f"/{folder}/*") for folder in folders]
    assert may.pop(RECOVER) == {
        "s3:AbortMultipartUpload": writable,
        "s3:PutObject": writable,
        "s3:GetObject": where_it_is,
        "s3:ListBucket": [each.removesuffix("/*") for each in where_it_is],
    }
    assert not any(may.values())


def test_without_snapshots_there_is_no_bucket(template: Template) -> None:
    assert not [name for name in template.of("AWS::S3::Bucket") if "SnapshotBucket" in name]
    for function in index_functions_by_name(template).values():
        assert VARIABLE not in function["Environment"]["Variables"]


def list_expiring_prefixes(template: Template) -> list[str]:
    (bucket,) = (one for name, one in template.of("AWS::S3::Bucket").items() if "Snapshot" in name)
    rules = bucket["LifecycleConfiguration"]["Rules"]
    return [rule["Prefix"] for rule in rules if "ExpirationInDays" in rule]


def test_scheduled_snapshots_are_on_and_only_save_snapshot_deletes_them(saving: Template) -> None:
    """Other snapshots' keys start with a date, so the prefix ``2`` matches them but not ``daily/``
    or ``final/``."""
    assert NAMES.backup in [one["Name"] for one in saving.of("AWS::Scheduler::Schedule").values()]
    assert list_expiring_prefixes(saving) == ["2"]
    (deletable,) = saving.granted(get_function_role(saving, SAVE_SNAPSHOT))["s3:DeleteObject"]
    assert deletable.endswith("/daily/*")


def test_without_the_schedule_every_snapshot_but_a_final_one_expires() -> None:
    from aws_cdk import Stack, assertions

    from infra.deployment.storage import SnapshotBucket

    SnapshotBucket(stack := Stack(), 30, daily=False)
    template = Template(assertions.Template.from_stack(stack).to_json() | {"Outputs": {}})
    assert list_expiring_prefixes(template) == ["2", "daily/"]


def test_reading_a_snapshot_takes_a_permission_for_a_key_that_is_never_deleted(
    saving: Template,
) -> None:
    (bucket,) = (one for name, one in saving.of("AWS::S3::Bucket").items() if "Snapshot" in name)
    (rule,) = bucket["BucketEncryption"]["ServerSideEncryptionConfiguration"]
    key = saving.resources[saving.target(rule["ServerSideEncryptionByDefault"]["KMSMasterKeyID"])]
    assert (key["Type"], key["DeletionPolicy"]) == ("AWS::KMS::Key", "Retain")
    # A key policy that names only the account leaves the decision to each principal's own policy.
    (statement,) = key["Properties"]["KeyPolicy"]["Statement"]
    assert ":root" in str(statement["Principal"])


def test_only_the_functions_that_transfer_snapshots_may_use_the_key_and_only_through_s3(
    saving: Template,
) -> None:
    grants = {
        state: statement
        for state in FUNCTIONS
        for policy in get_role_properties(saving, state)["Policies"]
        for statement in policy["PolicyDocument"]["Statement"]
        if "kms:EncryptionContext:aws:s3:arn" in str(statement)
    }
    assert set(grants) == {SAVE_SNAPSHOT, RECOVER}
    for statement in grants.values():
        assert statement["Action"] == ["kms:Decrypt", "kms:GenerateDataKey"]
        conditions = statement["Condition"]["StringLike"]
        assert conditions["kms:ViaService"].startswith("s3.")
        bucket, objects = map(str, conditions["kms:EncryptionContext:aws:s3:arn"])
        assert ("SnapshotBucket" in bucket, "/*" in bucket, "/*" in objects) == (True, False, True)


def get_role_properties(template: Template, state: str) -> dict:
    return template.resources[get_function_role(template, state)]["Properties"]


def test_every_subnet_behind_a_nat_gateway_reaches_s3_without_it(saving: Template) -> None:
    routes = saving.of("AWS::EC2::Route").values()
    behind_nat = [route["RouteTableId"] for route in routes if "NatGatewayId" in route]
    endpoint = saving.one("AWS::EC2::VPCEndpoint")
    assert (endpoint["VpcEndpointType"], ".s3" in str(endpoint["ServiceName"])) == ("Gateway", True)
    assert len(behind_nat) == 3
    assert endpoint["RouteTableIds"] == behind_nat
