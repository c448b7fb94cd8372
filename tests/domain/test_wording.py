"""Names in a sentence."""

from __future__ import annotations

from quorumshift.domain.text import comma_list


def test_a_list_without_names_says_none() -> None:
    assert (comma_list(["b1", "b2"]), comma_list([])) == ("b1, b2", "none")
