"""Checks that nobody has deleted the stacks' resources or the tasks' log groups."""

import shlex
from collections.abc import Mapping

from quorumshift.adapters.aws.account import cli_options
from quorumshift.doctor import inventory
from quorumshift.doctor.checks import Checklist, PendingStacks, QueryResult, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, look_up, query, query_each, read_identity
from quorumshift.doctor.resource_types import (
    LOG_GROUP,
    RESOURCE_TYPES,
    Description,
    describe_resource,
)
from quorumshift.doctor.service import read_definition


@query(
    *("cloudformation:DescribeStacks", "cloudformation:GetTemplate"),
    "cloudformation:ListStackResources",
    *(row.action for row in RESOURCE_TYPES.values()),
)
def read_deleted(aws: Aws) -> inventory.Search | None:
    """Look for the resources that the stacks list, if there are any stacks."""
    if aws.expected.installing:  # `install` looks after its update, which may be the fix
        return None
    resources = inventory.read_inventory(aws("cloudformation"), aws.expected.names.root)
    return inventory.find_deleted(aws, resources) if resources else None


@query_each("logs:DescribeLogGroups", per_service=True)
def read_log_groups(aws: Aws) -> Mapping[str, QueryResult[Description]]:
    """Read the log groups in this region that the containers need and don't create themselves."""
    definition = aws[read_definition].value
    names = []
    for container in definition.containers if definition else ():
        options = container.log_options
        if (
            container.log_driver == "awslogs"
            and options.get("awslogs-region", aws.region) == aws.region
            and options.get("awslogs-create-group") != "true"
            and "awslogs-group" in options
        ):
            names.append(options["awslogs-group"])
    return aws.each(lambda _, name: look_up(lambda: describe_resource(aws, LOG_GROUP, name)), names)


@check("deployment")
def check_stack_resources(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Check that the stacks' resources still exist. Before there are stacks, this adds nothing."""
    name, fact = "stack resources", facts[read_deleted]
    search = fact.value or inventory.Search((), {})
    unreported = [item for item in search.deleted if item.identity not in checks.missing]
    for advice, resources in inventory.group_by_advice(unreported, expected.profile).items():
        checks.fail(name, f"deleted outside CloudFormation: {resources}", advice)
    if reason := fact.unknown or next(iter(search.unknown.values()), ""):
        checks.skip(reason, name)
    elif fact.value and not search.deleted:
        checks.ok(name, "no deleted resources found")


@check("service")
def check_log_groups(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that the tasks' log groups exist, whichever tool created them."""
    for name, fact in facts[read_log_groups].items():
        options = cli_options(facts[read_identity].required.region, expected.profile)
        command = shlex.join(
            ("aws", "logs", "create-log-group", "--log-group-name", name, *options)
        )
        missing = f"log group {name} not found, so ECS can't start any task"
        if checks.require_value(fact, "log group", missing, f"run `{command}`"):
            checks.ok("log group", name)
