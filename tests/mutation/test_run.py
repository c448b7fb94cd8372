"""Which tests a mutant meets, and how long it may take."""

from __future__ import annotations

from dataclasses import replace
from difflib import unified_diff

from mutation.run import Choice
from mutation.since import new_lines
from mutation.sites import mutants
from mutation.traces import Traces


def test_the_time_is_that_of_all_cases_that_will_run() -> None:
    """It was that of the chosen cases. A mutant that no test noticed ran out of time, and counted
    as killed."""
    choice = Choice(Traces({"t.py::a[1]": 1.0, "t.py::a[2]": 40.0, "t.py::b": 5.0}, {}))
    _, (mutant, *_) = mutants("m.py", "LEAST = 0\n")
    assert choice.seconds(replace(mutant, at_import=True), ["t.py::a[1]"]) == 41
    assert choice.seconds(replace(mutant, at_import=False), ["t.py::a[1]"]) == 1


def test_a_survivor_meets_the_quick_files_first() -> None:
    """A file with one quick test and many slow ones came first, and cost minutes."""
    seconds = {"slow.py::a": 0.1, "slow.py::b": 90.0, "quick.py::a": 1.0, "test_zero.py::a": 9.0}
    choice = Choice(Traces(seconds, {"zero.py": {1: list(seconds)}}), thorough=True)
    _, (mutant, *_) = mutants("zero.py", "LEAST = 0\n")
    assert choice.tests(mutant) == ["test_zero.py::a", "quick.py::a", "slow.py::a", "slow.py::b"]


# Which lines `make mutants ARGS='--since COMMIT'` takes.


def test_lines_that_were_changed_or_added_count_and_none_for_a_removed_one() -> None:
    diff = unified_diff(list("abcdefg"), list("aXcefYZg"), n=0, lineterm="")
    assert new_lines("\n".join(diff)) == {2, 6, 7}
