"""Makes the ``client`` fixture available to these tests."""

from tests.adapters.aws.conftest import client

__all__ = ["client"]
