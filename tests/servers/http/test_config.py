"""Tests the validation of ``[raft.http]``, which describes a custom admin API, and the keys that a
handover needs.

A value such as ``/other#/x`` selects the JSON pointer ``/x`` in the response to ``GET /other``.
Without a path, it selects from the ``status`` response.
"""

import tomllib

import pytest
from openapi_spec_validator import validate

from quorumshift.cli.commands.manual import list_pages, resolve_link
from quorumshift.servers.http.config import _SYNTAX_BY_KEY, PAGE, AdminApi
from quorumshift.servers.http.control import LEADER, MEMBERS, STATUS
from quorumshift.servers.http.hold import HOLD
from quorumshift.servers.http.snapshots import SNAPSHOT
from quorumshift.servers.http.standard import CHECKSUM
from tests.config.files import ROOT
from tests.servers.http.contract import load_contract

EXAMPLE = (ROOT / "examples" / "admin-apis" / "complete.toml").read_text()
COMPLETE: dict[str, str] = tomllib.loads(EXAMPLE)["raft"]["http"]
HANDOVER_ONLY_KEYS = {
    "id",
    "cluster",
    "term",
    "committed",
    "admit",
    "promote",
    "remove",
    "transfer",
}


def build_api(**overrides: str) -> AdminApi:
    """Return the complete example with these keys overridden. An empty value removes the key."""
    return AdminApi({key: text for key, text in (COMPLETE | overrides).items() if text})


def test_manuals_example_sets_every_key_and_has_no_errors_or_handover_risks() -> None:
    assert (set(COMPLETE), list(build_api().find_errors()), build_api().list_handover_risks()) == (
        set(_SYNTAX_BY_KEY),
        [],
        (),
    )
    assert EXAMPLE[EXAMPLE.index("[raft]") :] in list_pages()[resolve_link(PAGE)[0]].read_text()


@pytest.mark.parametrize("key", sorted(set(COMPLETE) - {"never"}))
def test_missing_key_is_reported_as_an_error_or_a_handover_risk(key: str) -> None:
    less = build_api(**{key: ""})
    if key in HANDOVER_ONLY_KEYS:
        assert list(less.find_errors()) == []
        assert [gap.partition(",")[0] for gap in less.list_handover_risks()] == [f"without `{key}`"]
    else:
        assert [(name, said[:10]) for name, said in less.find_errors()] == [(key, "is missing")]


def test_handover_needs_every_field_except_cluster_in_the_status_response() -> None:
    """``/admin/state`` is the example's ``status`` path."""
    assert build_api(cluster="/other#/x", term="/admin/state#/x").list_handover_risks() == ()
    for key in ("id", "term", "leader", "last_index", "applied_index", "members", "committed"):
        (gap,) = build_api(**{key: "/other#/x"}).list_handover_risks()
        assert gap.startswith(f"`{key}` must be in the `status` response")


@pytest.mark.parametrize(
    ("key", "text", "said"),
    [
        ("status", "http://elsewhere/", "must be a path"),
        ("term", "/raft/term", 'must be a JSON pointer, such as "#/raft/term"'),
        ("term", "#/a~2", "must be a JSON pointer"),
        ("member_id", "/nodes#/id", "must be a JSON pointer within a member entry"),
        ("remove", "GET /remove/{id}", "must be a request, such as 'POST"),
        ("remove", "DELETE /peer/{name}", "must be a request, such as 'POST"),
        ("transfer", "POST /step-down", "must identify the node"),
        ("admit", 'POST /join {"at": {address}}', "has a request body that is not valid JSON"),
        ("never", "200", "must be HTTP status codes"),
    ],
)
def test_invalid_value_is_reported_with_its_key_and_the_reason(
    key: str, text: str, said: str
) -> None:
    ((name, problem),) = build_api(**{key: text}).find_errors()
    assert name == key
    assert problem.startswith(said)


def test_json_pointers_follow_rfc_6901_and_report_missing_fields() -> None:
    assert build_api(id="/x#/a~1b/1/~01").select_value("id", {"a/b": [0, {"~1": 7}]}) == 7
    for answer in ({"raft": {}}, {"raft": "term"}, {"raft": []}):
        with pytest.raises(ValueError, match=r"has no 'term' field .*http.term is '#/raft/term'"):
            build_api().select_value("term", answer)


def test_member_id_is_escaped_in_the_request_path_and_body() -> None:
    odd = '/"&{address}'
    made = build_api(remove='PUT /a/{id} {"id": "{id}", "at": "{address}:1"}').request(
        "remove", odd, "h"
    )
    assert made == ("PUT", "/a/%2F%22%26%7Baddress%7D", {"id": odd, "at": "h:1"})
    # The example has remove = "DELETE /admin/peer?node={id}".
    assert build_api().request("remove", "7", "h") == ("DELETE", "/admin/peer?node=7", {})


def test_only_statuses_listed_in_the_never_key_are_permanent_rejections() -> None:
    assert [
        one for one in (0, 400, 409, 500) if build_api(never="400 500").is_permanent_rejection(one)
    ] == [
        400,
        500,
    ]
    assert not build_api(never="").is_permanent_rejection(400)


def test_pointer_with_a_path_and_an_unquoted_id_placeholder_are_valid() -> None:
    assert list(build_api(cluster="/other#/x", remove='POST /out {"id": {id}}').find_errors()) == []


# The standard API, in docs/raft-over-http.yaml.


def test_contract_is_valid_openapi_and_lists_exactly_the_adapters_requests() -> None:
    validate(load_contract())
    calls = {(method, path) for path, item in load_contract()["paths"].items() for method in item}
    assert calls - {("parameters", path) for path in load_contract()["paths"]} == {
        ("get", STATUS),
        ("post", MEMBERS),
        ("delete", f"{MEMBERS}/{{id}}"),
        ("post", f"{MEMBERS}/{{id}}/promote"),
        ("post", LEADER),
        ("get", SNAPSHOT),
        ("post", CHECKSUM),
        ("post", "/raft/test-restore"),
        ("put", HOLD),
        *(("post", path) for path in ("/member", "/bootstrap", "/restart-alone", "/restore")),
        ("post", "/retire"),
    }
