"""Each behaviour that the page on fidelity names is held by a test that is there."""

from __future__ import annotations

import re

from awsstage.ecs.deployments.uncertain import Uncertain
from quorumshift.domain.account.questions import QUESTIONS
from tests.pages.blocks import ROOT

PAGE = (ROOT / "docs" / "fidelity.md").read_text(encoding="utf-8")
TESTS = ROOT / "packages" / "awsstage" / "awsstage_tests"


def test_every_test_that_it_names_is_there() -> None:
    named = re.findall(r"`(test_\w+\.py)::(test_\w+)`", PAGE)
    assert len(named) > 20
    gone = [
        f"{file}::{name}"
        for file, name in named
        if not re.search(rf"^def {name}\(", (TESTS / file).read_text(encoding="utf-8"), re.M)
    ]
    assert not gone


def test_every_setting_has_its_row_and_every_probe_is_named_there() -> None:
    settings = {
        name: row
        for row in re.findall(r"^\| `\w+`.*", PAGE, re.M)
        for name in re.findall(r"`(\w+)`", row.split("|")[1])
    }
    assert set(settings) == set(vars(Uncertain()))
    probed = {name for name, row in settings.items() if f"`quorumshift probe {name}`" in row}
    assert probed == set(QUESTIONS)


def test_every_source_has_an_address() -> None:
    used = {name for _, name in re.findall(r"\[([^\]]+)\]\[([^\]]+)\]", PAGE)}
    assert used == set(re.findall(r"^\[([^\]]+)\]: https://", PAGE, re.M))
