"""What the pages say of the embedded AWS: its tests, its sources and its settings."""

from __future__ import annotations

import re

from awsstage.ecs.uncertain import Uncertain
from quorumshift.probe.questions import QUESTIONS
from tests.docs.blocks import ROOT

PAGE = (ROOT / "packages" / "awsstage" / "README.md").read_text(encoding="utf-8")
TESTS = ROOT / "packages" / "awsstage" / "awsstage_tests"


def test_every_test_that_it_names_is_there() -> None:
    named = re.findall(r"`(test_\w+\.py)::(test_\w+)`", PAGE)
    assert len(named) > 15
    gone = [
        f"{file}::{name}"
        for file, name in named
        if not re.search(rf"^def {name}\(", (TESTS / file).read_text(encoding="utf-8"), re.M)
    ]
    assert not gone


def test_each_name_that_probe_lists_is_a_setting_of_the_rehearsal() -> None:
    assert set(QUESTIONS) <= set(vars(Uncertain()))


def test_every_source_has_an_address() -> None:
    used = {name for _, name in re.findall(r"\[([^\]]+)\]\[([^\]]+)\]", PAGE)}
    assert used == set(re.findall(r"^\[([^\]]+)\]: https://", PAGE, re.M))
