"""docs/reference/troubleshooting.md has every name that an execution can end with, and every
output explains each failure in the same words: what happened, how things stand, what to do next.
"""

from __future__ import annotations

import ast
import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.domain import errors
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment import poll
from quorumshift.domain.messages.execution import Event, EventType
from quorumshift.domain.messages.failure import HOW_TO_END_A_HOLD
from quorumshift.guard.decisions import verdict
from quorumshift.report.github import format_job_summary
from quorumshift.report.record import build_execution_record, format_record, get_failure
from quorumshift.report.timeline import Timeline
from quorumshift.report.web.page import PageModel, remove_report_advice, render_html
from tests.docs.blocks import ROOT
from tests.docs.failures import FAILURES, GOLDEN, after, messages, told
from tests.engines.rolling.terminal import ADDRESS

pytestmark = pytest.mark.extended

PAGE = ROOT / "docs" / "reference" / "troubleshooting.md"
OF_COMMANDS = {"InvalidConfiguration", "ObservationFailed"}
"""They end a command, which prints the whole message."""
NEVER_LAST = {"QuorumshiftError", "ChangeRefused", "ChecksFailed", "MessageRefused"}
"""They are answered where they are raised: by the next plan, by a hook's no, by the watchdog."""


def names() -> set[str]:
    """Every name that an execution can end with."""
    raised = {name for name, one in vars(errors).items() if isinstance(one, type)}
    calls = ast.walk(ast.parse(Path(str(poll.__file__)).read_text(encoding="utf-8")))
    judged = {
        str(call.args[1].value)
        for call in calls
        if isinstance(call, ast.Call)
        and ast.unparse(call.func) == "DeploymentAssessment"
        and len(call.args) > 1
        and isinstance(call.args[1], ast.Constant)
    }
    rolling = Path(str(verdict.__file__)).read_text(encoding="utf-8")
    judged |= set(re.findall(r'fault\(\s*"(\w+)"', rolling)) | {
        verdict.TWINS,
        verdict.LOCKS_RUN_OUT,
    }
    return (raised | judged | {poll.REPLACED}) - OF_COMMANDS - NEVER_LAST


def test_the_page_has_every_name() -> None:
    listed = set(re.findall(r"^\| `(\w+)` \|", PAGE.read_text(encoding="utf-8"), re.M))
    assert listed == names() | {"ClientError"}


def test_the_messages_are_the_reviewed_ones() -> None:
    assert GOLDEN.read_text(encoding="utf-8") == messages(), "run: make golden"


@pytest.mark.parametrize("what", FAILURES)
def test_every_output_has_the_name_the_evidence_what_was_done_and_the_next_command(
    what: str,
) -> None:
    failure, (execution, place) = FAILURES[what], told(what)
    assert execution.error == failure.name
    assert failure.seen in execution.cause
    assert failure.done in execution.cause
    found, story = build_execution_record(execution, place, 0), PageModel(Policy())
    story.add_event(Event(1, execution.started, EventType.LEFT, place.state, place.document))
    page = story.build_full_data(execution, execution.started) | {
        "news": []
    }  # nobody has to read the log
    sent = (_as_one_text(text) for _, _, text in after(what).aws.messages)
    message = next(text for text in sent if letters(execution.cause) in letters(text))
    outputs = {
        "message": message,
        "terminal": format_record(found),
        "JSON": json.dumps(found),
        "GitHub's summary": format_job_summary(found, Timeline()),
        "page": " ".join(str(page[key]) for key in ("title", "cause", "next")),
        "report": render_html(page).replace(r"\n", " "),  # its data is JSON
    }
    for output, text in outputs.items():
        for part in (failure.name, execution.cause, found["next"]):
            assert letters(part) in letters(text), output
    assert f"\nCommands:\n  {found['next']} " in message
    assert "quorumshift report" not in json.dumps(remove_report_advice(page))


@pytest.mark.parametrize("what", FAILURES)
def test_the_text_names_no_other_command_than_the_next_one(what: str) -> None:
    execution, place = told(what)
    failure = get_failure(execution, place)
    assert failure.state, "it is the stored value"
    text = failure.text().replace(HOW_TO_END_A_HOLD[1:], "")  # the operator chooses
    for named in re.findall(r"`(quorumshift \w+)", text):
        assert failure.command.line.startswith(named)


@pytest.mark.parametrize("what", FAILURES)
def test_an_execution_of_a_release_that_stored_no_failure_reads_the_same(what: str) -> None:
    execution, place = told(what)
    outcome = {key: value for key, value in place.document["outcome"].items() if key != "failure"}
    earlier = replace(place, document={**place.document, "outcome": outcome})
    assert build_execution_record(execution, earlier, 0) == build_execution_record(
        execution, place, 0
    )


def _as_one_text(message: str) -> str:
    """Take out what a guard adds: the line about the cluster, and its own name in commands."""
    first, _, *rest = message.replace(ADDRESS, "").splitlines()
    return "\n".join((first, *rest))


def letters(text: str) -> str:
    """Each output folds and escapes in its own way."""
    return re.sub(r"&#?\w+;|\\u[0-9a-f]{4}|[\W_]", "", text)
