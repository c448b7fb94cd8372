"""Tests parsing the status that a task reports on its bootstrap port.

``node`` is the process's ID, and ``data`` is whether it has a member's data. ``fresh`` means that
it has never seen a cluster, and defaults to the opposite of ``data``.
"""

import pytest

from quorumshift.adapters import bootstrap_port, control_port
from quorumshift.adapters.http import JsonResponse
from quorumshift.domain.cluster.launchers import Launcher
from quorumshift.domain.reconciler.bootstrap import TaskStatus


@pytest.mark.parametrize(
    ("status", "body", "expected"),
    [
        (200, {"node": "n", "data": False}, TaskStatus("n", data=False, fresh=True)),
        (200, {"node": "n", "data": True}, TaskStatus("n", data=True, fresh=False)),
        (200, {"node": "n", "data": False, "fresh": False}, TaskStatus("n", False, False)),
        (500, {"node": "n", "data": False}, None),
        (200, {"data": False}, None),
        (200, {"node": "", "data": False}, None),
        (200, {"node": "n" * 201, "data": False}, None),  # the limit is 200 characters
        (200, {"node": "\ud800", "data": False}, None),  # not valid Unicode
        (200, {"node": "n"}, None),
        (200, {"node": "n", "data": False, "fresh": "no"}, None),
    ],
)
def test_valid_task_status_is_parsed_and_invalid_status_becomes_none(
    monkeypatch, status, body, expected
):
    monkeypatch.setattr(bootstrap_port, "post", lambda *_: JsonResponse(status, body))
    assert bootstrap_port.BootstrapPort(2381).statuses(["a"]) == {"a": expected}


@pytest.mark.parametrize(
    ("status", "body", "expected"),
    [
        (
            200,
            {"data": True, "launcher": "0.10.0", "server": "3.7.5"},
            Launcher((0, 10, 0), (3, 7, 5)),
        ),
        (200, {"data": True}, Launcher()),
        (200, {"data": True, "launcher": ["0.10.0"], "server": "unknown"}, Launcher()),
        (200, {"launcher": "0.10.0"}, None),
        (500, {"data": True, "launcher": "0.10.0"}, None),
    ],
)
def test_a_launcher_without_a_valid_version_is_an_old_one(monkeypatch, status, body, expected):
    monkeypatch.setattr(control_port, "post", lambda *_: JsonResponse(status, body))
    assert control_port.RecoveryPort(2381).fetch_launchers(["a"]) == {"a": expected}
