"""Every command on a page can be typed as it stands there.

Here each is read by the program's own parser. What a reader types first is run word for word in
tests/wheels/test_readme.py, and the commands of docs/reference/operations.md against a
deployed service in tests/rehearsal/test_every_verb.py. test_recipes.py checks the effect of the
on-call pages' commands.
"""

from __future__ import annotations

import tomllib

import pytest

from tests.docs.blocks import Block, blocks, commands, in_sentences
from tests.docs.programs import refusal

pytestmark = pytest.mark.extended

ALL = list(blocks())
LANGUAGES = {"console", "hcl", "sh", "text", "toml", "python", "yaml", "json", "mermaid"}
"""``console``: see test_output.py. ``mermaid``: workflow.py draws it.
``text`` is what a command prints: tests/report compares it. ``yaml``: a step for GitHub, whose
inputs tests/rehearsal/test_github_action.py compares. ``json``: an event, which
test_own_checks.py compares."""


def test_every_block_says_what_it_is() -> None:
    assert [one for one in ALL if one.language not in LANGUAGES] == []
    assert len([one for one in ALL if one.language == "sh"]) > 15, "the search has gone wrong"


@pytest.mark.parametrize(
    "block",
    [one for one in ALL if one.language == "sh"],
    ids=lambda one: f"{one.page}: {one.heading}",
)
def test_its_program_takes_every_command(block: Block) -> None:
    refused = {" ".join(words): refusal(words) for words in commands(block.text)}
    assert {command: why for command, why in refused.items() if why} == {}


def test_its_program_takes_every_command_in_a_sentence() -> None:
    found = list(in_sentences())
    assert len(found) > 40, "the search has gone wrong"
    refused = [(page, " ".join(words), refusal(words)) for page, words in found if len(words) > 1]
    assert [one for one in refused if one[2]] == []


@pytest.mark.parametrize(
    "block",
    [one for one in ALL if one.language in ("toml", "python")],
    ids=lambda one: f"{one.page}: {one.heading}",
)
def test_what_is_to_be_copied_can_be_read(block: Block) -> None:
    if block.language == "toml":
        tomllib.loads(block.text)
    else:
        compile(block.text, block.page, "exec")


@pytest.mark.parametrize(
    ("command", "why"),
    [
        ("quorumshift statsu", "no command"),
        ("quorumshift deploy --imgae v2", "--imgae"),
        ("quorumshift rehearse --nodes 4", "refuses"),
        ("make rehearsal", "no target"),
        ("make rehearse ARGS='--fualt stop'", "--fualt"),
        ("make bench ARGS='--only nothing'", "refuses"),
        ("make soak ARGS=--sede", "refuses"),
        ("make dist ARGS=--all", "takes no ARGS"),
        ("aws ecs describe-service --cluster c", "no 'describe-service'"),
        ("aws ecs describe-services --clutser c", "clutser"),
        ("npx aws-cdk deploy --everything", "not among"),
        ("kubectl apply -f all.yaml", "nothing checks 'kubectl'"),
    ],
)
def test_a_command_that_is_wrong_is_noticed(command: str, why: str) -> None:
    (words,) = commands(command)
    assert why in refusal(words)
