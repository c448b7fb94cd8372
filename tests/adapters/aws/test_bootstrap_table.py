"""Tests storing the versioned bootstrap record in the simulated DynamoDB."""

import contextlib
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorumshift.adapters.aws.bootstrap_table import BootstrapTable
from quorumshift.domain.errors import Transient
from quorumshift.domain.reconciler.bootstrap import BootstrapRecord, BootstrapState


@pytest.fixture
def name(world):
    """Create an empty table and return its name."""
    table_name = f"bootstrap-{uuid.uuid4().hex}"
    world.client("dynamodb").create_table(
        TableName=table_name,
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
    )
    return table_name


def make_record(version, cluster=""):
    return BootstrapRecord(version, BootstrapState.NAMED, 1.5, cluster)


def test_only_the_next_version_is_stored(world, name):
    table = BootstrapTable(world.client("dynamodb"), name)
    table.write(make_record(2))
    assert table.read() is None
    for version, cluster in ((1, "a"), (1, "b"), (3, "c")):
        table.write(make_record(version, cluster))
        assert table.read() == make_record(1, "a")
    table.write(make_record(2, "d"))
    assert table.read() == make_record(2, "d")


def test_concurrent_writers_read_back_the_same_record(world, name, monkeypatch):
    """If the simulator ran both writes at once, they would meet at the barrier, between reading the
    item and checking the condition."""
    from moto.dynamodb.models import table as moto

    table, both = BootstrapTable(world.client("dynamodb"), name), threading.Barrier(2)
    parse = moto.get_filter_expression

    def meeting(*given, **named):
        with contextlib.suppress(threading.BrokenBarrierError):
            both.wait(0.5)
        return parse(*given, **named)

    def write(cluster):
        table.write(make_record(1, cluster))
        return table.read()

    monkeypatch.setattr(moto, "get_filter_expression", meeting)
    with ThreadPoolExecutor(2) as pool:
        assert len(set(pool.map(write, "ab"))) == 1
    assert both.broken, "two writes ran at once"


def test_errors_include_the_table_name(world, name):
    client = world.client("dynamodb")
    with pytest.raises(Transient, match=r"in DynamoDB table absent \(ResourceNotFoundException"):
        BootstrapTable(client, "absent").read()
    client.put_item(TableName=name, Item={"id": {"S": "bootstrap"}, "record": {"S": "{}"}})
    with pytest.raises(Transient, match=f"record in DynamoDB table {name} is invalid"):
        BootstrapTable(client, name).read()
