"""A table that is made of keys is read by their defaults and rules."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, make_dataclass
from typing import Any

import pytest

from quorumshift.config.keys import key, one_of
from quorumshift.config.schema import Origin, read_tables
from quorumshift.domain.errors import InvalidConfiguration


def read(**values: Any) -> dict[str, Any]:
    @dataclass
    class Table:
        size: str = key("small", **one_of(("small", "medium", "large")))
        weights: Mapping[str, int] = key({"a": 1})

    file: Any = make_dataclass("File", [("table", Table)])
    return vars(read_tables(file, {"table": values}, Origin("file", "", frozenset())).table)


def test_a_key_has_its_default_unless_it_is_given() -> None:
    assert read() == {"size": "small", "weights": {"a": 1}}
    assert read(size="medium", weights={"b": 2}) == {"size": "medium", "weights": {"b": 2}}


def test_a_wrong_choice_is_told_the_right_ones() -> None:
    with pytest.raises(InvalidConfiguration, match='must be small, medium or large, not "huge"'):
        read(size="huge")
