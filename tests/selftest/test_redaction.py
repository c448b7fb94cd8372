"""Tests that the self-test's report is safe and short enough to post in a public GitHub issue."""

from dataclasses import replace

import pytest

from quorumshift.probe.questions import LeftoverResource
from quorumshift.selftest.redaction import redact_result
from quorumshift.selftest.report import format_markdown
from quorumshift.selftest.result import (
    Cause,
    CauseKind,
    DiagnosticLog,
    Grade,
    LogEntry,
    SelftestResult,
    SelftestVerdict,
    StepResult,
)


def build_result_containing(text):
    """Return a result that has ``text`` in each of its seven free-text fields."""
    return SelftestResult(
        verdict=SelftestVerdict.COULD_NOT_RUN,
        quick=True,
        release="1.0.0",
        region="eu-west-1",
        own_endpoint=False,
        seconds=1,
        steps=(StepResult("lock", Grade.UNKNOWN, text),),
        error=text,
        interrupted=False,
        tasks=(),
        not_tested=("EC2",),
        stays=(),
        left=(LeftoverResource("the role", text, text),),
        causes=(Cause(CauseKind.DENIED, text),),
        diagnostics=(DiagnosticLog("events", (LogEntry(1, text, 1),), text),),
    )


@pytest.mark.parametrize(
    ("text", "private"),
    [
        ("User: arn:aws:sts::210987654321:assumed-role/Admin/lovelace is", "lovelace"),
        ("the bucket qs-selftest-bcdfghjk-guard-210987654321-eu-west-1", "210987654321"),
        ("Encoded authorization failure message: Zm9v-YmFy", "Zm9v"),
        ('proxy URL: "http://ada:hunter2@proxy:3128"', "hunter2"),
        ("in subnet-0123abcd4567ef890", "0123abcd"),
        ("arn:aws:sts::210987654321:assumed-role/qs-selftest-bcdfghjk-x/lovelace", "lovelace"),
        ("arn:aws:s3:::qs-selftest-bcdfghjk-guard-210987654321-eu-west-1", "210987654321"),
        ("ip-10-1-2-3.ec2.internal", "10-1-2-3"),
        ("dial tcp [2001:db8:12::7]:443", "db8"),
        ("dial tcp 10.1.2.3:443", "10.1.2.3"),
        ("`quorumshift policy --profile acme-prod selftest`", "acme"),
        ("pull registry.acme.example/payroll/base:1: lookup registry.acme.example", "acme"),
        ("there is no repository payroll/base", "payroll"),
        ("cannot read /home/lovelace/.aws/config", "lovelace"),
    ],
)
def test_identifying_details_are_redacted_from_every_text_field(text, private):
    result = build_result_containing(text + " AccessDenied")
    public = repr(redact_result(result, "registry.acme.example/payroll/base:1"))
    assert private not in public
    assert public.count("AccessDenied") == 7


def test_long_logs_keep_both_ends_and_fit_a_github_issue():
    entries = tuple(LogEntry(n, f"line {n}: {'x' * n}", 1) for n in range(1000))
    logs = (DiagnosticLog("events", entries, ""),) * 7
    report = format_markdown(replace(build_result_containing("x" * 2000), diagnostics=logs))
    assert len(report) < 65_536  # GitHub's limit for an issue's body
    assert all(text in report for text in ("line 0:", "lines omitted", "line 999:"))
