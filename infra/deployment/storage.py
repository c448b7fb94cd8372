"""Creates the evidence log, the tables, and the bucket for snapshots."""

from __future__ import annotations

from aws_cdk import Duration, RemovalPolicy
from aws_cdk import aws_dynamodb as dynamodb
from aws_cdk import aws_logs as logs
from aws_cdk import aws_s3 as s3
from constructs import Construct

from infra.permissions.roles import accept
from quorumshift.config import Configuration
from quorumshift.config.reading import as_stored
from quorumshift.config.settings import bootstrap_table, evidence_group, guard_table, owner_table
from quorumshift.names import PLACE, STORED, Names


def evidence_log(scope: Construct, configuration: Configuration, *, adopted: bool) -> logs.LogGroup:
    """Create the log of the hooks' results and of the deployments' records."""
    kept = configuration.environment.is_kept
    return logs.LogGroup(
        scope,
        # If somebody adopts the service or the deployment group that this very stack has created,
        # CloudFormation would delete it. With another id it first has to create this log group,
        # finds the name taken, and rolls back before it removes anything.
        "EvidenceOfAnAdoptedService" if adopted else "Evidence",
        log_group_name=evidence_group(configuration.names.store),
        retention=logs.RetentionDays.THREE_MONTHS,  # as long as CodeDeploy keeps a deployment
        # Not if the stack is rolled back while it is made: the next try needs the name.
        removal_policy=RemovalPolicy.RETAIN_ON_UPDATE_OR_DELETE if kept else RemovalPolicy.DESTROY,
    )


class BootstrapTable(Construct):
    """The table that records the bootstrap. It is deleted with its stack, so a new service of the
    same name is bootstrapped. If the service stays, the next stack records its cluster."""

    def __init__(self, scope: Construct, names: Names) -> None:
        super().__init__(scope, "Bootstrap")
        table = _table(self, bootstrap_table(names.store))
        accept(table, "DDB3", "restoring an older bootstrap record would be unsafe")


class OwnerTable(Construct):
    """The table that records which execution owns a blue/green service."""

    def __init__(self, scope: Construct, names: Names) -> None:
        super().__init__(scope, "Owner")
        table = _table(self, owner_table(names.store))
        accept(table, "DDB3", "the record matters only while its execution is running")


class GuardTable(Construct):
    """The table with all that a guard remembers. It is deleted with its stack: the next guard
    begins with what runs then. Its metadata has the configuration, because CloudFormation does not
    update a stack for the metadata of its template."""

    def __init__(self, scope: Construct, configuration: Configuration) -> None:
        super().__init__(scope, "State")
        table = _table(self, guard_table(configuration.names.store))
        table.add_metadata(STORED, as_stored(configuration))
        table.add_metadata(PLACE, scope.node.path)
        accept(
            table,
            "DDB3",
            "restored state would be stale, and the evidence log keeps the audit trail",
        )


def _table(scope: Construct, name: str) -> dynamodb.CfnTable:
    kind = dynamodb.CfnTable
    return kind(
        scope,
        "Table",
        table_name=name,
        billing_mode="PAY_PER_REQUEST",
        key_schema=[kind.KeySchemaProperty(attribute_name="id", key_type="HASH")],
        attribute_definitions=[
            kind.AttributeDefinitionProperty(attribute_name="id", attribute_type="S")
        ],
    )


class SnapshotBucket(Construct):
    """The bucket for the snapshot before each deployment, which is kept for ``days``. It stays
    when its stack is deleted. So CloudFormation generates its name, and the next stack can have
    a new one. ``daily``: S3 leaves the daily snapshots to the function that saves them."""

    def __init__(self, scope: Construct, days: int, *, daily: bool = False) -> None:
        super().__init__(scope, "SnapshotBucket")
        kept, unfinished = Duration.days(days), Duration.days(1)
        rules = [
            s3.LifecycleRule(expiration=kept, abort_incomplete_multipart_upload_after=unfinished)
        ]
        if daily:  # a rule cannot leave a folder out, but every other name begins with its year
            rules = [
                s3.LifecycleRule(prefix="2", expiration=kept),
                s3.LifecycleRule(abort_incomplete_multipart_upload_after=unfinished),
            ]
        bucket = s3.Bucket(
            self,
            "Bucket",
            encryption=s3.BucketEncryption.S3_MANAGED,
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
