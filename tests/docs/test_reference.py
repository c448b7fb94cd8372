"""Tests that the reference pages and the README agree with the code."""

import json
import re
import tomllib

import pytest

from infra.permissions import callers
from quorumshift.config import load
from quorumshift.domain.deployment.checks import Answer, build_check_event, parse_function_response
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, Traffic
from quorumshift.domain.messages.execution import ExecutionResult
from tests.docs.blocks import ROOT, iter_code_blocks
from tests.docs.reference import GENERATED, get_command_parsers
from tests.docs.workflow import render_diagram
from tests.sample import FUNCTIONS_OF
from tests.synthesized import ETCD


@pytest.mark.parametrize("page", GENERATED)
def test_generated_page_is_up_to_date(page: str) -> None:
    assert (ROOT / page).read_text(encoding="utf-8") == GENERATED[page](), "run: make golden"


def test_readme_diagram_has_the_build_success_and_rollback_transitions() -> None:
    arrows = {line.strip() for line in render_diagram().splitlines()}
    assert arrows >= {
        "StartBuild --> RegisterTaskDefinition",
        "PollDeployment -->|succeeded| VerifyOutcome",
        "PollDeployment -->|alarm, failure or timeout| StopDeployment",
        "VerifyRollback --> RolledBack([RolledBack])",
    }


def test_every_option_has_a_help_text() -> None:
    commands = get_command_parsers().items()
    assert [(name, one.dest) for name, of in commands for one in of._actions if not one.help] == []


@pytest.mark.parametrize("page", ["docs/guides/github-actions.md", "action.yml"])
def test_github_action_documents_every_final_execution_result(page: str) -> None:
    text = (ROOT / page).read_text()
    assert [
        one
        for one in ExecutionResult
        if one is not ExecutionResult.RUNNING and one.value not in text
    ] == []


def test_every_command_is_listed_in_the_iam_permissions_table() -> None:
    listed = [name for names in (*callers.COMMANDS, callers.WITHOUT_AWS) for name in names]
    assert sorted(listed) == sorted(get_command_parsers())


def test_documented_ecs_engine_permissions_cover_stopping_a_deployment() -> None:
    """``quorumshift stop`` makes the same AWS calls as the ``StopDeployment`` state."""
    state = FUNCTIONS_OF["ecs"]["StopDeployment"]
    assert set(state.actions) <= set(callers.ECS_ENGINE.list_actions())


# The README's figures are those of docs/internals/performance.md.


def test_readme_request_counts_match_the_performance_page() -> None:
    readme, page = (
        (ROOT / one).read_text() for one in ("README.md", "docs/internals/performance.md")
    )
    sentences = r"alone fails (\S+) of (\S+) requests.*? With quorumshift, (\S+) of (\S+) fail"
    (readme_counts,) = re.findall(sentences, " ".join(readme.split()))
    sent, failed = re.findall(r"^\| requests (?:sent|failed) \| (\S+) \| (\S+) \|", page, re.M)
    assert readme_counts == (failed[0], sent[0], failed[1], sent[1])


# The examples of custom checks in docs/guides/checks.md.


_BLOCKS = {
    one.language: one.text for one in iter_code_blocks() if one.heading == "Paths and functions"
}


def test_check_function_receives_the_documented_event() -> None:
    documented = json.loads(_BLOCKS["json"])
    service, revision = documented["taskDefinition"].split(":")
    rollout = Deployment(
        documented["deployment"],
        DeploymentStatus.RUNNING,
        traffic=Traffic(90, 10),  # blue and green, as in the page's example
        revision=int(revision),
    )
    assert build_check_event(service, service, documented["testUrl"], rollout) == documented


def test_documented_check_function_responses_are_parsed() -> None:
    page = (ROOT / "docs" / "guides" / "checks.md").read_text(encoding="utf-8")
    yes, no = re.findall(r'`(\{"ok": .*?\})`', page)
    assert parse_function_response(yes).ok is True
    assert parse_function_response(no) == Answer(False, "3 of 40 payments failed")


def test_documented_path_and_function_checks_load() -> None:
    checks = tomllib.loads(_BLOCKS["toml"])["checks"]
    assert [check.name for check in load(ETCD, {"checks": checks}).checks] == ["cart", "smoke"]


def test_documented_metric_comparison_checks_load() -> None:
    (block,) = (one for one in iter_code_blocks() if one.heading == "Compare green with blue")
    assert len(load(ETCD, tomllib.loads(block.text)).checks) == 3  # the example defines three
