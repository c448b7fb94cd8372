"""Tests that every deployment error is documented, and is explained the same way in every output.

The parameter ``what`` names a scenario in ``FAILURES``. The scenario's ``seen`` and ``done`` are
the parts of the message that describe what went wrong and the service's state afterwards.
"""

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
from quorumshift.domain.serialization import to_json
from quorumshift.report.read.execution import ExecutionData
from quorumshift.report.read.record import read_failure, read_record
from quorumshift.report.render.github import format_job_summary
from quorumshift.report.render.record import format_record
from quorumshift.report.web.page import PageModel, remove_report_advice, render_html
from quorumshift_guard.decisions import verdict
from tests.cli.simulated.terminal import ADDRESS
from tests.docs.blocks import ROOT
from tests.docs.failures import (
    FAILURES,
    GOLDEN,
    format_failure_messages,
    get_failed_execution,
    simulate_failure,
)

pytestmark = pytest.mark.extended

PAGE = ROOT / "docs" / "reference" / "troubleshooting.md"
CLI_ONLY_ERRORS = {"InvalidConfiguration", "ObservationFailed"}
"""Errors that end a CLI command, which prints the whole message."""
HANDLED_ERRORS = {"QuorumshiftError", "ChangeRefused", "ChecksFailed", "MessageRefused"}
"""Errors that never end an execution. The next plan, a failed hook or the watchdog handles them."""


def collect_error_names() -> set[str]:
    """Return the name of every error that an execution can end with."""
    raised = {name for name, value in vars(errors).items() if isinstance(value, type)}
    calls = ast.walk(ast.parse(Path(str(poll.__file__)).read_text(encoding="utf-8")))
    assessed = {
        str(call.args[1].value)
        for call in calls
        if isinstance(call, ast.Call)
        and ast.unparse(call.func) == "DeploymentAssessment"
        and len(call.args) > 1
        and isinstance(call.args[1], ast.Constant)
    }
    guard_source = Path(str(verdict.__file__)).read_text(encoding="utf-8")
    assessed |= set(re.findall(r'fault\(\s*"(\w+)"', guard_source)) | {
        verdict.TWINS,
        verdict.LOCKS_RUN_OUT,
    }
    return (raised | assessed | {poll.REPLACED}) - CLI_ONLY_ERRORS - HANDLED_ERRORS


def test_troubleshooting_page_lists_every_execution_error() -> None:
    listed = set(re.findall(r"^\| `(\w+)` \|", PAGE.read_text(encoding="utf-8"), re.M))
    assert listed == collect_error_names() | {"ClientError"}


def test_failure_messages_match_the_golden_file() -> None:
    assert GOLDEN.read_text(encoding="utf-8") == format_failure_messages(), "run: make golden"


@pytest.mark.parametrize("what", FAILURES)
def test_every_output_format_has_the_error_name_cause_and_next_command(
    what: str,
) -> None:
    failure, (execution, position) = FAILURES[what], get_failed_execution(what)
    assert execution.error == failure.name
    assert failure.seen in execution.cause
    assert failure.done in execution.cause
    record, model = read_record(execution, position, 0), PageModel(Policy())
    model.add_event(Event(1, execution.started, EventType.LEFT, position.state, position.document))
    page = model.build_full_data(execution, execution.started) | {
        "news": []
    }  # the page must explain the failure without its event log
    sent = (
        _strip_guard_details(text).replace(" --name sample --region us-east-1", "")
        for _, _, text in simulate_failure(what).aws.messages
    )
    message = next(
        text for text in sent if keep_alphanumerics(execution.cause) in keep_alphanumerics(text)
    )
    outputs = {
        "message": message,
        "terminal": format_record(record),
        "JSON": json.dumps(to_json(record)),
        "GitHub's summary": format_job_summary(model.read_scene(execution, 0)),
        "page": " ".join(str(page[key]) for key in ("title", "cause", "next")),
        "report": render_html(page).replace(r"\n", " "),  # its data is JSON
    }
    # The page doesn't repeat the cause's first clause if its heading has that.
    clause, _, details = execution.cause.partition(": ")
    cause_on_page = details if details and clause in page["heading"] else execution.cause
    for output, text in outputs.items():
        cause = cause_on_page if output in ("page", "report") else execution.cause
        for part in (failure.name, cause, record.next):
            assert keep_alphanumerics(part) in keep_alphanumerics(text), output
    assert f"\nCommands:\n  {record.next} " in message
    assert "quorumshift report" not in json.dumps(remove_report_advice(page))


@pytest.mark.parametrize("what", FAILURES)
def test_failure_text_mentions_only_the_recommended_next_command(what: str) -> None:
    execution, position = get_failed_execution(what)
    failure = read_failure(execution, position.state, ExecutionData.read(position.document))
    assert failure.state, "it is the stored value"
    text = failure.text().replace(HOW_TO_END_A_HOLD[1:], "")  # the operator chooses
    for named in re.findall(r"`(quorumshift (?!manual )\w+)", text):  # a page isn't a next step
        assert failure.command.line.startswith(named)


@pytest.mark.parametrize("what", FAILURES)
def test_older_execution_without_a_stored_failure_produces_the_same_record(what: str) -> None:
    execution, position = get_failed_execution(what)
    outcome = {
        key: value for key, value in position.document["outcome"].items() if key != "failure"
    }
    earlier = replace(position, document={**position.document, "outcome": outcome})
    assert read_record(execution, earlier, 0) == read_record(execution, position, 0)


def _strip_guard_details(message: str) -> str:
    """Take out what a guard adds: the line about the cluster, and its own name in commands."""
    first, _, *rest = message.replace(ADDRESS, "").splitlines()
    return "\n".join((first, *rest))


def keep_alphanumerics(text: str) -> str:
    """Reduce text to letters and digits, because each output wraps and escapes it differently."""
    return re.sub(r"&#?\w+;|\\u[0-9a-f]{4}|[\W_]", "", text)
