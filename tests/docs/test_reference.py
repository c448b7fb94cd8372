"""The reference pages are what the code says, and the table of callers is complete."""

from __future__ import annotations

import json
import re
import tomllib

import pytest

from infra.permissions import callers
from quorumshift.config import load
from quorumshift.domain.deployment.checks import Answer, build_check_event, parse_function_response
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, Traffic
from quorumshift.domain.messages.execution import ExecutionResult
from tests.docs.blocks import ROOT, blocks
from tests.docs.reference import GENERATED, command_parsers
from tests.docs.workflow import diagram
from tests.sample import FUNCTIONS_OF
from tests.synthesized import ETCD


@pytest.mark.parametrize("page", GENERATED)
def test_the_page_is_current(page: str) -> None:
    assert (ROOT / page).read_text(encoding="utf-8") == GENERATED[page](), "run: make golden"


def test_the_diagram_leads_from_the_build_to_both_ends() -> None:
    arrows = {line.strip() for line in diagram().splitlines()}
    assert arrows >= {
        "StartBuild --> RegisterTaskDefinition",
        "PollDeployment -->|succeeded| VerifyOutcome",
        "PollDeployment -->|alarm, failure or timeout| StopDeployment",
        "VerifyRollback --> RolledBack([RolledBack])",
    }


def test_every_option_has_a_help_text() -> None:
    commands = command_parsers().items()
    assert [(name, one.dest) for name, of in commands for one in of._actions if not one.help] == []


@pytest.mark.parametrize("page", ["docs/reference/github-actions.md", "action.yml"])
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
    assert set(state.actions) <= set(callers.ECS_ENGINE.list_actions())


# The README's figures are those of docs/internals/performance.md.


def test_the_headline_is_what_was_measured() -> None:
    readme, page = (
        (ROOT / one).read_text() for one in ("README.md", "docs/internals/performance.md")
    )
    sentences = r"alone fails (\S+) of (\S+) requests.*? With quorumshift, (\S+) of (\S+) fail"
    (told,) = re.findall(sentences, " ".join(readme.split()))
    sent, failed = re.findall(r"^\| requests (?:sent|failed) \| (\S+) \| (\S+) \|", page, re.M)
    assert told == (failed[0], sent[0], failed[1], sent[1])


# What docs/reference/checks.md says that a team's function gets, and what it may return.


_BLOCKS = {one.language: one.text for one in blocks() if one.heading == "Paths and functions"}


def test_the_function_gets_what_the_page_says() -> None:
    told = json.loads(_BLOCKS["json"])
    service, revision = told["taskDefinition"].split(":")
    rollout = Deployment(
        told["deployment"],
        DeploymentStatus.RUNNING,
        traffic=Traffic(90, 10),
        revision=int(revision),
    )
    assert build_check_event(service, service, told["testUrl"], rollout) == told


def test_what_the_page_lets_it_return_is_read() -> None:
    page = (ROOT / "docs" / "reference" / "checks.md").read_text(encoding="utf-8")
    yes, no = re.findall(r'`(\{"ok": .*?\})`', page)
    assert parse_function_response(yes).ok is True
    assert parse_function_response(no) == Answer(False, "3 of 40 payments failed")


def test_the_checks_on_the_page_can_be_configured() -> None:
    checks = tomllib.loads(_BLOCKS["toml"])["checks"]
    assert [check.name for check in load(ETCD, {"checks": checks}).checks] == ["cart", "smoke"]


def test_the_comparisons_on_the_page_can_be_configured() -> None:
    (block,) = (one for one in blocks() if one.heading == "Compare green with blue")
    assert len(load(ETCD, tomllib.loads(block.text)).checks) == 3
