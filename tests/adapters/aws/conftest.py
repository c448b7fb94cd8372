"""Provides the ``client`` fixture, which creates clients for moto's mock AWS by service name."""

from collections.abc import Iterator
from typing import Any

import pytest
from moto import mock_aws

from quorumshift.adapters.aws.client import Client
from tests.adapters.aws.loopback import get_shared_session


@pytest.fixture
def client() -> Iterator[Any]:
    with mock_aws():
        yield lambda name: Client(
            lambda: get_shared_session().create_client(name, region_name="us-east-1")
        )
