"""The reference pages are what the code says, and the table of callers is complete."""

from __future__ import annotations

import pytest

from infra.permissions import callers
from quorumshift.domain.messages.execution import ExecutionResult
from tests.pages.blocks import ROOT
from tests.pages.reference import GENERATED, command_parsers
from tests.sample import FUNCTIONS_OF


@pytest.mark.parametrize("page", GENERATED)
def test_the_page_is_current(page: str) -> None:
    assert (ROOT / page).read_text(encoding="utf-8") == GENERATED[page](), "run: make golden"


def test_every_option_has_a_help_text() -> None:
    commands = command_parsers().items()
    assert [(name, one.dest) for name, of in commands for one in of._actions if not one.help] == []


@pytest.mark.parametrize("page", ["docs/github-actions.md", "action.yml"])
def test_the_action_names_every_ending_that_it_can_tell(page: str) -> None:
    text = (ROOT / page).read_text()
    assert [
        one
        for one in ExecutionResult
        if one is not ExecutionResult.RUNNING and one.value not in text
    ] == []


def test_every_command_says_what_its_caller_needs() -> None:
    listed = [name for names in (*callers.COMMANDS, callers.WITHOUT_AWS) for name in names]
    assert sorted(listed) == sorted(command_parsers())


def test_who_stops_a_deployment_of_ecs_is_told_what_that_needs() -> None:
    """The command makes the same calls as the state."""
    state = FUNCTIONS_OF["ecs"]["StopDeployment"]
    assert set(state.actions) <= set(callers.BY_ECS.each())
