"""Tests that ``probe`` waits for Lambda to apply a configuration update to its hook function."""

from types import SimpleNamespace

import pytest

from quorumshift.domain.errors import ObservationFailed
from quorumshift.probe.sandbox.service import EcsSandbox
from tests.adapters.aws.api import Api

UPDATING = {"FunctionName": "hook", "LastUpdateStatus": "InProgress"}


def release_hook(status):
    """Update the hook function, and return the seconds waited. ``status`` is Lambda's response to
    each poll."""
    api = Api("lambda", update_function_configuration=UPDATING, get_function_configuration=status)
    sleeps = []
    clock = SimpleNamespace(now=lambda: sum(sleeps), sleep=sleeps.append)
    EcsSandbox(lambda _: api, "cluster", "hook", None, clock).release_hook()
    return clock.now()


def test_an_update_is_polled_until_it_succeeds():
    statuses = [{"State": "Pending"}, UPDATING, {"LastUpdateStatus": "Successful"}]
    release_hook(lambda **_: statuses.pop(0))
    assert statuses == []


@pytest.mark.parametrize(
    ("status", "reason"),
    [
        ({"LastUpdateStatus": "Failed", "LastUpdateStatusReason": "no key"}, "no key"),
        (UPDATING, "wasn't ready after 300 s"),
    ],
)
def test_an_update_that_fails_or_never_ends_stops_the_probe(status, reason):
    with pytest.raises(ObservationFailed, match=reason):
        release_hook(status)
