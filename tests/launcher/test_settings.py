"""Tests that the launcher reads the user's settings as etcd does."""

import pytest

from quorumshift.launcher.task import Task
from quorumshift.servers.etcd.launcher.member import Etcd
from quorumshift.servers.etcd.launcher.settings import find_setting


@pytest.mark.parametrize(
    ("options", "environment", "value"),
    [
        (["--snapshot-count=7"], {}, "7"),
        (["--log-level", "warn", "-snapshot-count", "7"], {}, "7"),
        ([], {"ETCD_SNAPSHOT_COUNT": "7"}, "7"),
        (["--log-outputs", "snapshot-count", "--max-wals=7"], {}, ""),
    ],
)
def test_a_setting_is_found_in_any_spelling(options, environment, value):
    assert find_setting("snapshot-count", options, environment) == value


@pytest.mark.parametrize(
    ("options", "is_required"),
    [
        (["--client-cert-auth"], True),
        (["-client-cert-auth", "--log-level=warn"], True),
        (["--client-cert-auth=1"], True),
        (["--client-cert-auth=false"], False),
        (["--peer-client-cert-auth"], False),
    ],
)
def test_a_flag_can_require_client_certificates(options, is_required):
    task = Task("127.0.0.1", "", 8080, 2379, 2380, 2381, 30)
    assert Etcd(task, options).requires_client_certificates is is_required
