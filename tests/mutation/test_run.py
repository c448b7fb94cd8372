"""How long a mutant may take."""

from __future__ import annotations

from dataclasses import replace

from mutation.run import Choice
from mutation.sites import mutants
from mutation.traces import Traces


def test_the_time_is_that_of_all_cases_that_will_run() -> None:
    """It was that of the chosen cases. A mutant that no test noticed ran out of time, and counted
    as killed."""
    choice = Choice(Traces({"t.py::a[1]": 1.0, "t.py::a[2]": 40.0, "t.py::b": 5.0}, {}))
    _, (mutant, *_) = mutants("m.py", "LEAST = 0\n")
    assert choice.seconds(replace(mutant, at_import=True), ["t.py::a[1]"]) == 41
    assert choice.seconds(replace(mutant, at_import=False), ["t.py::a[1]"]) == 1
