"""Tests the references to awsstage (the simulated AWS) in its README and in ``probe``."""

import re

from awsstage.ecs.uncertain import Uncertain
from quorumshift.probe.questions import QUESTIONS
from tests.docs.blocks import ROOT

PAGE = (ROOT / "packages" / "awsstage" / "README.md").read_text(encoding="utf-8")
TESTS = ROOT / "packages" / "awsstage" / "awsstage_tests"


def test_every_test_cited_in_the_awsstage_readme_exists() -> None:
    named = re.findall(r"`(test_\w+\.py)::(test_\w+)`", PAGE)
    assert len(named) > 15
    gone = [
        f"{file}::{name}"
        for file, name in named
        if not re.search(rf"^def {name}\(", (TESTS / file).read_text(encoding="utf-8"), re.M)
    ]
    assert not gone


def test_every_probe_question_has_a_matching_simulator_setting() -> None:
    """``quorumshift probe`` measures uncertain ECS behaviour, which ``Uncertain`` configures."""
    assert set(QUESTIONS) <= set(vars(Uncertain()))


def test_reference_links_in_the_awsstage_readme_match_their_url_definitions() -> None:
    used = {name for _, name in re.findall(r"\[([^\]]+)\]\[([^\]]+)\]", PAGE)}
    assert used == set(re.findall(r"^\[([^\]]+)\]: https://", PAGE, re.M))
