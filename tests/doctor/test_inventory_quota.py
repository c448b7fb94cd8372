"""Tests that the search for deleted resources stays within the quota for DescribeLogGroups."""

from quorumshift.doctor.inventory import find_deleted, list_stack_resources
from quorumshift.doctor.resource_types import LOG_GROUP
from tests.adapters.aws.api import Api, make_client_error

NAMES = [f"/aws/lambda/orders-function-{number}" for number in range(40)]


def search(response):
    ids = {f"Logs{number}": name for number, name in enumerate(NAMES)}
    template = {"Resources": {logical_id: {"Type": LOG_GROUP} for logical_id in ids}}
    logs = Api("logs", describe_log_groups=response)
    return find_deleted(lambda _: logs, list_stack_resources("stack/orders/1", ids, template)), logs


def test_one_call_finds_the_deleted_one_among_the_functions_log_groups():
    # The deleted group's name is a prefix of others that still exist.
    result, logs = search(
        {"logGroups": [{"logGroupName": name} for name in NAMES if name != NAMES[1]]}
    )
    assert [resource.physical_id for resource in result.deleted] == [NAMES[1]]
    assert logs.asked("describe_log_groups") == [
        {"logGroupNamePrefix": "/aws/lambda/orders-function-"}
    ]


def test_a_failed_listing_never_counts_as_a_deletion():
    result, _ = search(make_client_error("ThrottlingException"))
    assert (result.deleted, len(result.unknown)) == ((), len(NAMES))
