"""Tests that ``install`` reserves Lambda concurrency only where the account's quota allows it."""

import json

import pytest

from quorumshift.install.assembly import Stack, packed
from quorumshift.install.reservations import fit_reservations
from quorumshift.install.service_stacks import InstalledStack
from tests.adapters.aws.api import Api, make_client_error


def build_template(reserved):
    properties = {"ReservedConcurrentExecutions": reserved} if reserved else {}
    return {"Resources": {"Hook": {"Type": "AWS::Lambda::Function", "Properties": properties}}}


@pytest.mark.parametrize(
    ("unreserved", "installed", "expected"),
    [
        pytest.param(10, None, 0, id="a new account"),
        pytest.param(111, None, 0, id="one too few"),
        pytest.param(112, None, 12, id="just enough"),
        pytest.param(None, None, 0, id="an unreadable quota"),
        pytest.param(1000, 0, 12, id="an update after the quota was raised"),
        pytest.param(100, 13, 12, id="an update of 0.12.0 in a full account"),
        pytest.param(None, 12, 12, id="an update with an unreadable quota"),
    ],
)
def test_reservations_are_kept_only_if_they_fit(unreserved, installed, expected):
    limits = {"AccountLimit": {"UnreservedConcurrentExecutions": unreserved}}
    reply = limits if unreserved else make_client_error("AccessDeniedException")
    key, text = packed(build_template(12))
    stack = Stack("orders", build_template(12), key, {"code.zip": b"", key: text}, {}, False)
    current = None if installed is None else InstalledStack(None, build_template(installed))
    fitted = fit_reservations(stack, current, Api("lambda", get_account_settings=reply))
    assert fitted.template == json.loads(fitted.objects[fitted.key]) == build_template(expected)
    assert fitted.objects.keys() == {"code.zip", fitted.key}
