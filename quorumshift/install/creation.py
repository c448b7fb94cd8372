"""Deals with what a failed or removed installation left behind, before stacks are created.

A stack *works* (``summary.works``) if its creation has ever succeeded.
"""

import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.domain.text import and_list
from quorumshift.install.assembly import Stack
from quorumshift.install.changes import Obstacle
from quorumshift.install.service_stacks import (
    DELETION_PROTECTION,
    LOAD_BALANCER,
    InstalledStack,
    ServiceStacks,
    list_properties,
)
from quorumshift.install.stacks import Stacks

_LOG_GROUP = "AWS::Logs::LogGroup"
_SECRET = "AWS::SecretsManager::Secret"
_LEFTOVER_SUFFIXES = ("(AWS::KMS::Key)", "(AWS::S3::Bucket)")
_NOT_FOUND = ("LoadBalancerNotFound", "ResourceNotFoundException")


@dataclass(frozen=True, slots=True)
class FailedCreation:
    """A stack whose creation failed or is to be cancelled, and the resources that it created."""

    name: str
    log_groups: Sequence[str]
    retained_log_groups: Sequence[str]
    """These outlast the rollback, so that the operator can see why the tasks didn't start."""
    load_balancers: Sequence[str]
    secrets: Sequence[str] = ()
    """The ARNs of its generated secrets."""
    retained_secrets: Sequence[str] = ()
    """In ``prod``, a rollback deletes these, but the stack's deletion doesn't."""

    def describe_cleanup(self) -> str:
        """Return the preview's sentence about what is deleted before the next attempt."""
        logs = [f"its log group {name}" for name in self.retained_log_groups]
        secrets = [f"its secret {arn.partition(':secret:')[2]}" for arn in self.retained_secrets]
        deleted = and_list([f"the failed stack {self.name}", *logs, *secrets])
        return f"This first deletes {deleted}."


def check_can_resume(installed: ServiceStacks, client: Callable[..., Any]) -> list[Obstacle]:
    """Return an obstacle if a broken stack can't simply be deleted and created again."""
    for stack in installed.stacks:
        # `cdk deploy --no-rollback` can leave a failed stack whose service has data.
        has_failed_with_service = (
            not (stack.summary.works or stack.summary.is_being_created)
            and stack.has_service
            and installed.describe_ecs_service(client("ecs"))
        )
        if stack.is_half_deleted or has_failed_with_service:
            reason = (
                f"Stack {stack.summary.name} is {stack.summary.status}, so it can't be updated. To "
                "see what removing the stacks involves, run `quorumshift uninstall --dry-run`."
            )
            return [Obstacle(reason)]
    return []


def read_failed_creations(stacks: Stacks, installed: ServiceStacks) -> list[FailedCreation]:
    """Return the stacks whose creation failed, with the resources that could be in the way.

    The resources come from each stack's events, which prove that the stack created them itself.
    """
    failed = []
    for stack in installed.stacks:
        if not stack.summary.works:
            logs = stacks.list_created(stack.summary, _LOG_GROUP)
            secrets = stacks.list_created(stack.summary, _SECRET)
            attempt = FailedCreation(
                stack.summary.name,
                log_groups=list(logs.values()),
                retained_log_groups=_list_retained(stack, logs),
                load_balancers=list(stacks.list_created(stack.summary, LOAD_BALANCER).values()),
                secrets=list(secrets.values()),
                retained_secrets=_list_retained(stack, secrets),
            )
            failed.append(attempt)
    return failed


def _list_retained(stack: InstalledStack, physical_ids: Mapping[str, str]) -> list[str]:
    """Return those of a failed stack's resources that would outlast its deletion.

    ``RetainExceptOnCreate`` keeps a resource unless a rollback has already deleted it.
    """
    is_rolled_back = stack.summary.status == "ROLLBACK_COMPLETE"
    policies = ("Retain",) if is_rolled_back else ("Retain", "RetainExceptOnCreate")
    return [
        physical_id
        for logical_id, physical_id in physical_ids.items()
        if stack.template["Resources"][logical_id].get("DeletionPolicy") in policies
    ]


def list_kept_log_groups(stacks: Stacks, installed: ServiceStacks) -> list[str]:
    """Return the log groups that outlast the failed stacks, in the form that ``Stacks.delete``
    returns. A deletion doesn't report what an earlier rollback has kept."""
    failed = read_failed_creations(stacks, installed)
    return [f"{name} ({_LOG_GROUP})" for attempt in failed for name in attempt.retained_log_groups]


def list_leftovers(retained: Iterable[str]) -> str:
    """List the resources that a cancelled creation has kept and that cost money or clutter the
    account. ``prepare_account`` has deleted its log groups and secrets."""
    return ", ".join(entry for entry in retained if entry.endswith(_LEFTOVER_SUFFIXES))


def check_name_conflicts(
    account: Account, new_stacks: Sequence[Stack], failed: Sequence[FailedCreation]
) -> list[Obstacle]:
    """Return obstacles for the existing log groups and secrets whose names the new stacks need."""

    def list_names(resource_type: str, key: str) -> list[str]:
        properties = (list_properties(stack.template, resource_type) for stack in new_stacks)
        return [resource[key] for group in properties for resource in group if key in resource]

    obstacles = []
    cleaned_up = {name for attempt in failed for name in attempt.log_groups}
    needed_groups = [
        name for name in list_names(_LOG_GROUP, "LogGroupName") if name not in cleaned_up
    ]
    if groups := _find_log_groups(account.client("logs"), needed_groups):
        reason = (
            "The stacks need the names of these existing log groups. Export any logs that you want "
            "to keep, and delete the groups:"
        )
        delete = "logs delete-log-group --log-group-name"
        obstacles.append(Obstacle(reason, tuple(account.command(delete, name) for name in groups)))
    own_secrets = {arn for attempt in failed for arn in attempt.secrets}
    needed_secrets = list_names(_SECRET, "Name")
    if secrets := _find_secrets(account.client("secretsmanager"), needed_secrets, own_secrets):
        reason = (
            "The stacks need the names of these existing secrets. To keep their values, list them "
            "in adopt.secrets instead of service.secrets. Otherwise, delete them:"
        )
        delete = "secretsmanager delete-secret --force-delete-without-recovery --secret-id"
        obstacles.append(Obstacle(reason, tuple(account.command(delete, name) for name in secrets)))
    return obstacles


def _find_log_groups(logs: Any, names: Sequence[str]) -> list[str]:
    """Return the named log groups that exist. Listing by prefix saves a call per Lambda
    function."""
    existing = {
        group["logGroupName"]
        for prefix in {name.partition("-")[0] for name in names}
        for group in paginate(logs.describe_log_groups, "logGroups", logGroupNamePrefix=prefix)
    }
    return sorted(existing.intersection(names))


def _find_secrets(
    secrets_manager: Any, names: Sequence[str], ignored: Collection[str]
) -> list[str]:
    """Return the named secrets that exist, unless their ARNs are ``ignored``. A secret scheduled
    for deletion still holds its name."""
    existing = []
    for name in names:
        with ignore_missing():
            secret = secrets_manager.describe_secret(SecretId=name)
            if secret["ARN"] not in ignored:
                existing.append(secret["Name"])
    return existing


def prepare_account(client: Callable[..., Any], failed: Sequence[FailedCreation]) -> None:
    """Remove what would block a second attempt, and create ECS's service-linked role."""
    for attempt in failed:
        for name in attempt.retained_log_groups:
            with ignore_missing():
                client("logs").delete_log_group(logGroupName=name)
        for arn in attempt.retained_secrets:
            with ignore_missing():
                client("secretsmanager").delete_secret(
                    SecretId=arn, ForceDeleteWithoutRecovery=True
                )
        # Deletion protection makes the rollback fail.
        unprotect_load_balancers(client, attempt.load_balancers)
    # An account's first ECS cluster creates this role too late for its own capacity providers. An
    # error usually means that the role exists. If it doesn't, the stack reports that.
    with contextlib.suppress(ClientError):
        client("iam").create_service_linked_role(AWSServiceName="ecs.amazonaws.com")


def unprotect_load_balancers(client: Callable[..., Any], arns: Iterable[str]) -> None:
    """Turn off the deletion protection of those load balancers that still exist."""
    for arn in arns:
        with ignore_missing():
            client("elbv2").modify_load_balancer_attributes(
                LoadBalancerArn=arn, Attributes=[{"Key": DELETION_PROTECTION, "Value": "false"}]
            )


@contextlib.contextmanager
def ignore_missing() -> Iterator[None]:
    """Skip the rest of the block if AWS reports that a resource doesn't exist."""
    try:
        yield
    except ClientError as error:
        if aws_error_code(error) not in _NOT_FOUND:
            raise


@contextlib.contextmanager
def ignore_existing() -> Iterator[None]:
    """Accept that another service's installation has just created the same shared resource."""
    try:
        yield
    except ClientError as error:
        if aws_error_code(error) not in ("RepositoryAlreadyExistsException", "EntityAlreadyExists"):
            raise
