"""What ``[raft.http]`` may say, and what is enough for a handover."""

from __future__ import annotations

import tomllib

import pytest
from openapi_spec_validator import validate

from quorumshift.cli.commands.manual import list_pages, resolve_link
from quorumshift.servers.http.config import _SYNTAX_BY_KEY, PAGE, AdminApi
from quorumshift.servers.http.control import LEADER, MEMBERS, STATUS
from tests.config.files import ROOT
from tests.servers.http.contract import document

EXAMPLE = (ROOT / "examples" / "admin-apis" / "complete.toml").read_text()
COMPLETE: dict[str, str] = tomllib.loads(EXAMPLE)["raft"]["http"]
ONLY_TO_HAND_OVER = {"id", "cluster", "term", "committed", "admit", "promote", "remove", "transfer"}


def api(**changed: str) -> AdminApi:
    return AdminApi({key: text for key, text in (COMPLETE | changed).items() if text})


def test_the_page_shows_a_table_with_every_key_that_is_enough() -> None:
    assert (set(COMPLETE), list(api().find_errors()), api().list_handover_risks()) == (
        set(_SYNTAX_BY_KEY),
        [],
        (),
    )
    assert EXAMPLE[EXAMPLE.index("[raft]") :] in list_pages()[resolve_link(PAGE)[0]].read_text()


@pytest.mark.parametrize("key", sorted(set(COMPLETE) - {"never"}))
def test_every_key_is_needed(key: str) -> None:
    less = api(**{key: ""})
    if key in ONLY_TO_HAND_OVER:
        assert list(less.find_errors()) == []
        assert [gap.partition(",")[0] for gap in less.list_handover_risks()] == [f"without `{key}`"]
    else:
        assert [(name, said[:10]) for name, said in less.find_errors()] == [(key, "is missing")]


def test_all_but_the_cluster_must_be_of_one_answer() -> None:
    assert api(cluster="/other#/x", term="/admin/state#/x").list_handover_risks() == ()
    for key in ("id", "term", "leader", "last_index", "applied_index", "members", "committed"):
        (gap,) = api(**{key: "/other#/x"}).list_handover_risks()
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
def test_mistakes(key: str, text: str, said: str) -> None:
    ((name, problem),) = api(**{key: text}).find_errors()
    assert name == key
    assert problem.startswith(said)


def test_pointers_are_those_of_rfc_6901() -> None:
    assert api(id="/x#/a~1b/1/~01").select_value("id", {"a/b": [0, {"~1": 7}]}) == 7
    for answer in ({"raft": {}}, {"raft": "term"}, {"raft": []}):
        with pytest.raises(ValueError, match=r"has no 'term' field .*http.term is '#/raft/term'"):
            api().select_value("term", answer)


def test_an_id_cannot_change_the_request() -> None:
    odd = '/"&{address}'
    made = api(remove='PUT /a/{id} {"id": "{id}", "at": "{address}:1"}').request("remove", odd, "h")
    assert made == ("PUT", "/a/%2F%22%26%7Baddress%7D", {"id": odd, "at": "h:1"})
    assert api().request("remove", "7", "h") == ("DELETE", "/admin/peer?node=7", {})


def test_only_listed_statuses_mean_never() -> None:
    assert [
        one for one in (0, 400, 409, 500) if api(never="400 500").is_permanent_rejection(one)
    ] == [
        400,
        500,
    ]
    assert not api(never="").is_permanent_rejection(400)


def test_another_path_and_an_id_that_is_a_number_are_no_mistakes() -> None:
    assert list(api(cluster="/other#/x", remove='POST /out {"id": {id}}').find_errors()) == []


# The page is an OpenAPI document, and has just the calls that we make.


def test_the_page_is_openapi_and_names_each_call() -> None:
    validate(document())
    calls = {(method, path) for path, item in document()["paths"].items() for method in item}
    assert calls - {("parameters", path) for path in document()["paths"]} == {
        ("get", STATUS),
        ("post", MEMBERS),
        ("delete", f"{MEMBERS}/{{id}}"),
        ("post", f"{MEMBERS}/{{id}}/promote"),
        ("post", LEADER),
    }
