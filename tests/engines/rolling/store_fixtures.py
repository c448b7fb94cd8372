"""TODO"""

import uuid

import pytest

from quorumshift.adapters.aws.table import DynamoTable
from quorumshift.adapters.clock import SystemClock
from quorumshift.guard.aws.older_store import with_log_fallback
from quorumshift.guard.aws.store import Store


@pytest.fixture
def store(client):
    """Returns a store of a function, or with ``command`` of a command. All share one guard."""
    name, dynamodb, logs = uuid.uuid4().hex, client("dynamodb"), client("logs")
    logs.create_log_group(logGroupName=name)

    def open_(*, command=False):
        found = Store(DynamoTable(dynamodb, name), logs, name, SystemClock())
        return with_log_fallback(found, lambda: False) if command else found

    def create_table():
        dynamodb.create_table(
            TableName=name,
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )

    open_.create_table = create_table
    return open_
