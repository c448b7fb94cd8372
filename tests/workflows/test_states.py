"""The table in ``quorumshift/states.py`` matches the state machines, and defines every state
name."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorumshift.states import DEPLOY, HANDOVER, REPAIRS, ROLLING, STATES, State, StateType
from tests.source_files import PRODUCT_FOLDERS, ROOT
from tests.workflows.interpreter import get_state_type
from workflows.rendered import machine

TABLE = Path("quorumshift/states.py")
GRANTS = {
    Path("quorumshift/function_specs.py"),
    Path("infra/engines/ecs.py"),
    Path("packages/guard/quorumshift_guard/engine/functions.py"),
}
WORKFLOWS = {
    Path("workflows/deploy.py"),
    Path("workflows/handover.py"),
    Path("packages/guard/quorumshift_guard/workflows/rolling.py"),
}
SOURCES = (*PRODUCT_FOLDERS, "packages/rehearsal", "benchmarks")
OTHER_MEANINGS = {
    *("CreateDeployment", "RegisterTaskDefinition", "Failed", "Skipped", "Baking"),  # words of AWS
    *("Deployed", "RolledBack", "Plan", "Held", "Superseded"),  # outcomes, a class
}
"""State names that also have another meaning, so any module may use them as string literals."""
LONGEST_DESCRIPTION = 256
"""Characters (AWS Lambda API Reference, CreateFunction, Description)."""


@pytest.mark.parametrize(
    ("name", "states"),
    [
        ("deploy", DEPLOY),
        ("handover", HANDOVER),
        pytest.param("repair", REPAIRS, marks=pytest.mark.guard),
    ],
)
def test_the_state_table_matches_each_machines_names_types_and_comments(
    name: str, states: tuple[State, ...]
) -> None:
    actual = {
        key: (get_state_type(fields), fields["Comment"])
        for key, fields in machine(name)["States"].items()
    }
    assert actual == {state.name: (state.type, state.comment) for state in states}


@pytest.mark.guard
def test_the_states_that_only_the_guard_has_match_the_rolling_state_table() -> None:
    guard_only = machine("guard")["States"].keys() - machine("deploy")["States"].keys()
    assert guard_only == {state.name for state in ROLLING}


def test_no_two_states_share_a_name() -> None:
    # `STATES` is keyed by name, so a duplicate would make it shorter.
    assert len(STATES) == len(DEPLOY) + len(HANDOVER) + len(ROLLING) + len(REPAIRS)


def test_every_state_of_a_deployment_has_a_chapter() -> None:
    """A *chapter* is the heading that a state is grouped under when progress is shown."""
    assert [state.name for state in DEPLOY if not state.chapter] == []


def test_each_task_states_comment_fits_in_a_lambda_function_description() -> None:
    for state in STATES.values():
        if state.type is StateType.TASK:
            assert len(state.comment) <= LONGEST_DESCRIPTION, state


def find_state_literals(file: Path) -> Iterator[str]:
    """Yield the state names that appear as string literals in ``file``."""
    for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Constant) and node.value in STATES:
            yield str(node.value)


@pytest.mark.extended
def test_state_names_are_hard_coded_only_in_the_table_the_workflows_and_the_iam_grants() -> None:
    files = (file for folder in SOURCES for file in (ROOT / folder).rglob("*.py"))
    elsewhere = {
        (file.relative_to(ROOT).as_posix(), name)
        for file in files
        if file.relative_to(ROOT) not in {TABLE, *GRANTS, *WORKFLOWS}
        for name in find_state_literals(file)
        if name not in OTHER_MEANINGS
    }
    assert elsewhere == set(), "import a constant from quorumshift/states.py"
