"""Tests ``[raft.http]``, which maps a server's own admin API to quorumshift's Raft operations.

``build_raft_client(settings)`` returns the client that the Lambda functions would build. It's a
``MappedRaft`` if there is such a mapping.

The mappings are the files in examples/admin-apis, and ``COMPLETE`` is complete.toml's table. Line
numbers in errors count the two lines of ``MINIMAL_TOML`` that precede the example.
"""

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.config import checked, load
from quorumshift.config.settings import RESOURCE_FIELDS, Settings
from quorumshift.domain.errors import ChangeRefused
from quorumshift.servers.http.mapped import MappedRaft
from tests.config.files import MINIMAL_TOML, load_expecting_error
from tests.sample import SETTINGS, build_raft_client
from tests.servers.http.admin_api import COMPLETE, EXAMPLES


def read_example_configuration(name: str) -> str:
    return MINIMAL_TOML + (EXAMPLES / f"{name}.toml").read_text()


def test_the_raft_http_table_configures_the_lambda_functions_raft_client(write: Any) -> None:
    resources = {name: getattr(SETTINGS, name) for name in RESOURCE_FIELDS}
    written = Settings.of(checked(load(write(read_example_configuration("complete")))), **resources)
    settings = Settings.read(written.environment())
    assert settings.raft_http == COMPLETE
    assert isinstance(build_raft_client(settings), MappedRaft)
    assert not isinstance(build_raft_client(replace(settings, raft_http=None)), MappedRaft)


@pytest.mark.parametrize("name", ["consul", "vault", "rqlite"])
def test_an_api_mapping_that_cannot_support_a_safe_handover_is_rejected(
    write: Any, name: str
) -> None:
    said = load_expecting_error(write(read_example_configuration(name)))
    assert "quorumshift.toml:9: raft.http does not support a safe handover" in said
    assert "without `committed`" in said
    assert "without `promote`" in said


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ('"http"', '"etcd"', ':8: raft.http requires raft.dialect = "http"'),
        ("#/raft/term", "term", ":12: raft.http.term must be a JSON pointer"),
        ("never", "newer", "raft.http.newer is not a valid key"),  # misspells a valid key
        ("/admin/state", "/a" * 400, "raft.http is too long (1325 characters, limit 1300)"),
    ],
)
def test_an_invalid_raft_http_table_is_rejected_with_the_offending_key(
    write: Any, old: str, new: str, said: str
) -> None:
    assert said in load_expecting_error(
        write(read_example_configuration("complete").replace(old, new))
    )


def test_promote_and_transfer_may_be_omitted_only_if_raft_without_lists_their_features(
    write: Any,
) -> None:
    file = write(
        read_example_configuration("complete").replace("promote =", "#").replace("transfer =", "#")
    )
    assert "without `transfer`" in load_expecting_error(file, {"raft.without": ["learners"]})
    assert "without `promote`" in load_expecting_error(file, {"raft.without": ["transfer"]})
    # Without learners, a handover needs at least four voters.
    more = {"raft.without": ["learners", "transfer"], "service.desired_count": 5}
    resources = {name: getattr(SETTINGS, name) for name in RESOURCE_FIELDS}
    raft = build_raft_client(Settings.of(load(file, more), **resources))
    assert isinstance(raft, MappedRaft)
    assert (raft.dialect.learners_at_a_time, raft._api.list_handover_risks()) == (0, ())
    with pytest.raises(ChangeRefused, match="no request is configured"):
        raft.transfer("1", [])
