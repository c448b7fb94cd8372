"""Provides the guard's store on moto's DynamoDB and CloudWatch Logs."""

import uuid

import pytest

from quorumshift.adapters.aws.table import DynamoTable
from quorumshift.adapters.clock import SystemClock
from quorumshift_guard.aws.store import Store


@pytest.fixture
def store(client):
    """Return a function that opens the same guard's store anew. The table exists only after
    ``store.create_table()``."""
    name, dynamodb, logs = uuid.uuid4().hex, client("dynamodb"), client("logs")
    logs.create_log_group(logGroupName=name)

    def open_():
        return Store(DynamoTable(dynamodb, name), logs, name, SystemClock())

    def create_table():
        dynamodb.create_table(
            TableName=name,
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )

    open_.create_table, open_.name = create_table, name
    return open_
