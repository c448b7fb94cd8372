"""Provides the guard's store on moto's DynamoDB and CloudWatch Logs."""

import uuid

import pytest

from quorumshift.adapters.aws.table import DynamoTable
from quorumshift.adapters.clock import SystemClock
from quorumshift.guard.aws.older_store import with_log_fallback
from quorumshift.guard.aws.store import Store


@pytest.fixture
def store(client):
    """Return a function that opens the same guard's store as a Lambda function does, or with
    ``command=True`` as the CLI does. The table exists only after ``store.create_table()``."""
    name, dynamodb, logs = uuid.uuid4().hex, client("dynamodb"), client("logs")
    logs.create_log_group(logGroupName=name)

    def open_(*, command=False):
        guard_store = Store(DynamoTable(dynamodb, name), logs, name, SystemClock())
        return with_log_fallback(guard_store, lambda: False) if command else guard_store

    def create_table():
        dynamodb.create_table(
            TableName=name,
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )

    open_.create_table = create_table
    return open_
