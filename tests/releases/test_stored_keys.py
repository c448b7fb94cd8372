"""Renaming a field, an enum member or a class must not change stored or printed JSON.

The JSON reader ignores unknown keys, so a renamed field would silently lose its stored value.
"""

import re
from dataclasses import field, make_dataclass

from quorumshift.domain.serialization import stored_as
from tests.releases.stored_keys import COMMITTED_LIST, ROOT_TYPES, build_list, describe_types
from tests.source_files import list_product_modules

DESERIALIZED_TYPE = re.compile(
    r"(?:from_json|from_partial_json|Stream|\.section|\.optional|\.journal|\.stream)\(\s*([A-Z]\w+),"
)


def test_json_keys_enum_values_and_schema_names_match_the_committed_list():
    assert build_list() == COMMITTED_LIST.read_text().splitlines(), (
        'Give a renamed field `stored_as("oldKey")`. If you only added something, run '
        "`python -m tests.releases.stored_keys`."
    )


def test_list_covers_every_type_that_the_product_deserializes():
    deserialized = {
        name
        for file in list_product_modules().values()
        for name in DESERIALIZED_TYPE.findall(file.read_text())
    }
    listed = {stored_type.__name__ for stored_type in describe_types(ROOT_TYPES)}

    assert "HookResult" in deserialized
    assert not deserialized - listed, "Add these types to ROOT_TYPES."


def test_renaming_a_nested_field_changes_the_list_unless_it_keeps_its_key():
    def describe(name, metadata=None):
        node = make_dataclass("Node", [(name, str, field(metadata=metadata))])
        cluster = make_dataclass("Cluster", [("nodes", tuple[node, ...] | None)])
        return list(describe_types({"cluster": cluster}).values())

    assert describe("no_room") == ["cluster: nodes", "cluster.nodes: noRoom"]
    assert describe("no_space") != describe("no_room")
    assert describe("no_space", stored_as("noRoom")) == describe("no_room")
