from tests.adapters.aws.conftest import client

__all__ = ["client"]
