"""Tests that every HTTP check syntax that a release has accepted keeps its meaning."""

import pytest

from quorumshift_guard.servers.declared.http_checks import HttpCheck


@pytest.mark.parametrize(
    ("text", "path", "pointer", "values"),
    [
        ("/nodes?filter=state==down#/count = 0", "/nodes?filter=state==down", "#/count", ["0"]),
        ("/nodes?filter=state==down#/count==0", "/nodes?filter=state==down", "#/count", ["0"]),
        ("/nodes?filter=state==down", "/nodes?filter=state==down", "", ["200"]),
        ("/ready?key=YQ==", "/ready?key=YQ==", "", ["200"]),
        ("/ready?key=YQ== = 204", "/ready?key=YQ==", "", ["204"]),
        ("/ready==200|204", "/ready", "", ["200", "204"]),
        ("/ready/~", "/ready/~", "", ["200"]),
        ("/state#/key = YQ== | Yg==", "/state", "#/key", ["YQ==", "Yg=="]),
        ("/state#/status== green", "/state", "#/status", ["green"]),
        ("/state#/status = 'up, serving' | idle", "/state", "#/status", ["up, serving", "idle"]),
    ],
)
def test_http_check_is_parsed_into_path_json_pointer_and_expected_values(
    text, path, pointer, values
):
    assert HttpCheck.parse(text) == HttpCheck(path, pointer, tuple(values))
