"""Creates the evidence log, the DynamoDB tables, and the bucket for snapshots.

``accept`` suppresses a cdk-nag rule: DDB3 requires point-in-time recovery, and S1 access logs.
``names.store`` identifies the service in the names of its tables and evidence log.
"""

from aws_cdk import Duration, RemovalPolicy, Stack
from aws_cdk import aws_dynamodb as dynamodb
from aws_cdk import aws_kms as kms
from aws_cdk import aws_logs as logs
from aws_cdk import aws_s3 as s3
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.config.settings import bootstrap_table, evidence_group, owner_table
from quorumshift.domain.snapshots.retention import DAILY
from quorumshift.names import Names

from ..permissions.roles import accept


def create_evidence_log(
    scope: Construct, configuration: Configuration, *, adopted: bool
) -> logs.LogGroup:
    """Create the log group for hook results and deployment records.

    ``adopted`` means that the stack uses an existing ECS service or deployment group that it would
    otherwise create.
    """
    retain = configuration.environment.is_kept  # a protected environment, such as production
    return logs.LogGroup(
        scope,
        # If somebody adopts the service or the deployment group that this very stack has created,
        # CloudFormation would delete it. The different ID makes CloudFormation create this log
        # group first, find the name taken, and roll back before it removes anything.
        "EvidenceOfAnAdoptedService" if adopted else "Evidence",
        log_group_name=evidence_group(configuration.names.store),
        retention=logs.RetentionDays.THREE_MONTHS,  # as long as CodeDeploy keeps a deployment
        # Never retained if the stack's creation fails, because the next attempt needs the name.
        removal_policy=RemovalPolicy.RETAIN_ON_UPDATE_OR_DELETE
        if retain
        else RemovalPolicy.DESTROY,
    )


class BootstrapTable(Construct):
    """The table that records the bootstrap, in which quorumshift forms the initial cluster.

    The table is deleted with its stack, so that a new service with the same name is bootstrapped
    again. If the service outlives the stack, the next stack records the existing cluster.
    """

    def __init__(self, scope: Construct, names: Names) -> None:
        super().__init__(scope, "Bootstrap")
        table = create_table(self, bootstrap_table(names.store))
        accept(table, "DDB3", "restoring an older bootstrap record would be unsafe")


class OwnerTable(Construct):
    """The table that records which execution owns a blue/green service."""

    def __init__(self, scope: Construct, names: Names) -> None:
        super().__init__(scope, "Owner")
        table = create_table(self, owner_table(names.store))
        accept(table, "DDB3", "the record matters only while its execution is running")


def create_table(scope: Construct, name: str) -> dynamodb.CfnTable:
    table_class = dynamodb.CfnTable
    return table_class(
        scope,
        "Table",
        table_name=name,
        billing_mode="PAY_PER_REQUEST",
        key_schema=[table_class.KeySchemaProperty(attribute_name="id", key_type="HASH")],
        attribute_definitions=[
            table_class.AttributeDefinitionProperty(attribute_name="id", attribute_type="S")
        ],
    )


class SnapshotBucket(Construct):
    """The bucket for snapshots, which expire after ``days``, except for final ones.

    The bucket outlives its stack, so it has a generated name that won't conflict with the next
    stack's bucket. With ``daily``, S3 doesn't expire the scheduled snapshots, because the function
    that saves them deletes them.

    The bucket has its own KMS key, because S3's and KMS's managed keys decrypt for anyone with
    ``s3:GetObject``, which AWS's ReadOnlyAccess policy includes.
    """

    def __init__(self, scope: Construct, days: int, *, daily: bool = False) -> None:
        super().__init__(scope, "SnapshotBucket")
        # A rule can't exclude a folder, but all other keys start with a year (2xxx).
        expiring = ("2",) if daily else ("2", f"{DAILY}/")
        rules = [
            *(s3.LifecycleRule(prefix=start, expiration=Duration.days(days)) for start in expiring),
            s3.LifecycleRule(abort_incomplete_multipart_upload_after=Duration.days(1)),
        ]
        key = kms.Key(
            self,
            "Key",
            description=f"Snapshots of {Stack.of(self).stack_name}. They are unreadable without it",
            enable_key_rotation=True,
            # Even if the update that adds the key rolls back: it may have encrypted snapshots.
            removal_policy=RemovalPolicy.RETAIN,
        )
        bucket = s3.Bucket(
            self,
            "Bucket",
            encryption_key=key,
            bucket_key_enabled=True,  # S3 then calls KMS less often
            block_public_access=s3.BlockPublicAccess.BLOCK_ALL,
            enforce_ssl=True,
            lifecycle_rules=rules,
            removal_policy=RemovalPolicy.RETAIN_ON_UPDATE_OR_DELETE,
        )
        accept(
            bucket,
            "S1",
            "only one function writes to the bucket and one reads it; CloudTrail can log access",
        )
        self.name = bucket.bucket_name
