"""Keeps the simulator's tests from reaching a real AWS account."""

from awsstage.testing.isolation import isolate_from_aws


def pytest_configure() -> None:
    isolate_from_aws()
