"""Makes the ``client`` fixture available to the engine tests."""

from tests.adapters.aws.conftest import client

__all__ = ["client"]
