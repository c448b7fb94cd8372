"""Which lines ``make mutants ARGS='--since COMMIT'`` takes."""

from __future__ import annotations

from difflib import unified_diff

from mutation.since import new_lines


def test_lines_that_were_changed_or_added_count_and_none_for_a_removed_one() -> None:
    diff = unified_diff(list("abcdefg"), list("aXcefYZg"), n=0, lineterm="")
    assert new_lines("\n".join(diff)) == {2, 6, 7}
