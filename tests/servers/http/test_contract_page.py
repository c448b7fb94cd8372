"""The page is an OpenAPI document, and has just the calls that we make."""

from __future__ import annotations

from openapi_spec_validator import validate

from quorumshift.servers.http.control import LEADER, MEMBERS, STATUS
from tests.servers.http.contract import document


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
