"""Hypothesis strategies for configuration values.

They're derived from each key's validation rule, so new keys are covered automatically.
"""

import dataclasses
import typing
from pathlib import Path
from typing import Any

from hypothesis import strategies as st

from quorumshift.config import Configuration, load
from quorumshift.config.keys import KeyRule, get_key_fields, resolve_rule
from quorumshift.config.schema import get_sections
from quorumshift.domain.errors import InvalidConfiguration
from tests.config.files import ROOT

EXAMPLE_FILES = sorted((ROOT / "quorumshift.toml", *ROOT.glob("examples/*/quorumshift.toml")))
EDGE_CASE_STRINGS = (
    *("a" * length for length in (1, 2, 25, 32, 64, 100, 128, 255, 256, 1025, 4096)),
    *("internal-api", "aws", "amazon-x", "a--b", "1", "-", "_", "a.b", "a/b", "a b", "é", "\0"),
    *("Default", "Resource", "TaskRole", "Europe", "localtime", "${Token[TOKEN.1]}", "${A}", "*"),
)
"""Strings that probe the length limits and reserved words of AWS and the CDK."""


def _build_text_strategy(pattern: str | None) -> st.SearchStrategy[str]:
    letters = st.characters(max_codepoint=255, exclude_categories=["Cc"])
    # Lookarounds would make Hypothesis discard most of what it draws.
    is_simple_pattern = pattern and "(?=" not in pattern and "(?!" not in pattern
    generated = (
        st.from_regex(pattern, fullmatch=True, alphabet=letters)
        if is_simple_pattern
        else st.text(letters)
    )
    return st.sampled_from(EDGE_CASE_STRINGS) | generated


def _build_value_strategy(kind: Any, rule: KeyRule) -> st.SearchStrategy[Any]:
    if typing.get_origin(kind) is tuple:
        return st.lists(_build_text_strategy(rule.pattern), max_size=3)
    if typing.get_origin(kind):
        values = _build_value_strategy(typing.get_args(kind)[1], rule)
        return st.dictionaries(_build_text_strategy(rule.names), values, max_size=3)
    if kind in (int, float):
        between = st.integers if kind is int else st.floats
        return st.sampled_from((rule.least, rule.most)) | between(rule.least, rule.most)
    return st.booleans() if kind is bool else _build_text_strategy(rule.pattern)


VALUES = {
    f"{table}.{key.name}": _build_value_strategy(
        typing.get_type_hints(kind)[key.name], resolve_rule(key)
    )
    for table, (_, kind) in get_sections(Configuration).items()
    if dataclasses.is_dataclass(kind)
    for key in get_key_fields(kind).values()
}
CHANGES = st.sampled_from(sorted(VALUES)).flatmap(lambda key: st.tuples(st.just(key), VALUES[key]))


def select_valid_changes(file: Path, changes: list[tuple[str, Any]]) -> dict[str, Any]:
    """Apply the changes in order, and return those with which the file still loads."""
    overrides: dict[str, Any] = {}
    for key, value in changes:
        try:
            load(file, overrides | {key: value})
        except InvalidConfiguration:
            continue
        overrides[key] = value
    return overrides
