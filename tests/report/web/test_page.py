"""Tests the HTML file that ``quorumshift report`` writes, and its redaction with ``--share``.

``build_report_data()`` simulates a blue/green deployment in account 123456789012, where node b1 has
the address 10.0.0.1. ``build_crash_report_data`` reports on a rollback by the guard ``sample``, in
the ECS cluster ``main``.
"""

import base64
import hashlib
import json
import re
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.origin import format_origin
from quorumshift.domain.deployment.stop_records import build_preemption_record
from quorumshift.report.web.page import PageModel, remove_report_advice, render_html
from quorumshift.report.web.sharing import shared
from tests.report.web.histories import build_report_data, simulate_histories
from tests.report.web.hostile_report import HOSTILE, ParsedPage


def test_page_opened_late_gets_the_same_frames_as_a_page_that_was_updated_live() -> None:
    """A late page reads the whole ``deploy`` history first, and then the ``handover`` history."""
    execution, deploy, handover = simulate_histories()
    late, live = PageModel(Policy()), PageModel(Policy())
    for event in deploy:
        late.add_event(event)
    late.add_handover_events(handover)
    frames = late.build_full_data(execution, 0.0)["frames"]
    live_frames: list[Any] = []
    for event in sorted((*deploy, *handover), key=lambda event: event.at):
        (live.add_handover_events([event]) if event in handover else live.add_event(event))
        live_frames += live.build_update(execution, 0.0)["frames"]
    assert frames == live_frames
    assert len({frame["at"] for frame in frames}) > 30


def test_the_remarks_keep_a_warning_that_the_short_heading_omits() -> None:
    execution, deploy, _ = simulate_histories()
    model = PageModel(Policy())
    model.add_histories(deploy[: len(deploy) // 2], [])
    failed = replace(execution, status="FAILED", error="States.Runtime")
    data = model.build_full_data(failed, 0.0)
    assert "result is unknown" not in data["heading"]
    assert "result is unknown" in data["remarks"]


def test_report_keeps_advice_to_run_other_commands() -> None:
    report = {**build_report_data(), "next": "quorumshift rollback"}
    assert remove_report_advice(report) == report


def test_report_is_a_self_contained_file_under_150_kb() -> None:
    page = render_html(build_report_data())
    parts = ParsedPage(page)
    assert parts.links == []
    assert len(page) < 150_000
    assert [kind for kind, _ in parts.texts] == ["style", "script application/json", "script"]


def test_content_security_policy_allows_only_the_embedded_style_and_script() -> None:
    parts = ParsedPage(render_html(build_report_data()))
    for kind in ("style", "script"):
        (text,) = (text for name, text in parts.texts if name == kind)
        digest = base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()
        assert f"{kind}-src 'sha256-{digest}'" in parts.policy
    assert parts.policy.startswith("default-src 'none'; ")


def test_untrusted_text_cannot_break_out_of_the_embedded_json() -> None:
    report = {**build_report_data(), "cause": HOSTILE}
    parts = ParsedPage(render_html(report))
    (data,) = (text for kind, text in parts.texts if kind.endswith("json"))
    assert json.loads(data)["cause"] == HOSTILE
    assert len(parts.texts) == 3  # only the page's own style, data and script
    assert not re.search("[<\u2028\x1b]", data)


@pytest.mark.parametrize(
    ("text", "becomes"),
    [
        ("arn:aws:ecs:us-east-1:123456789012:task/x", "arn:aws:ecs:us-east-1:000000000000:task/x"),
        ("123456789012.dkr.ecr.eu-west-1", "000000000000.dkr.ecr.eu-west-1"),
        ("10.0.0.1 leads", "b1 leads"),
        ("http://10.0.0.1:8080/health.", "http://b1:8080/health."),
        ("[fd00::7]:8080", "[address-"),
        ("fd00::7 answers", "address-"),
        ("10.9.9.9", "address-"),  # not a node's address
        ("at 12:34:56, v1.2.3", "at 12:34:56, v1.2.3"),
        ("asked by ada@example.com", "asked by somebody"),
        ("x@sha256:0123", "x@sha256:0123"),
        ("x-1.us-east-1.elb.amazonaws.com", "load-balancer.example"),
        ("1795424751.78", "1795424751.78"),  # a timestamp
        ("no leader:10.0.0.1", "no leader:b1"),
        ("no answer\n10.0.0.1\n123456789012", "no answer\nb1\n000000000000"),
        ("ip-10-0-0-1.ec2.internal", "b1.ec2.internal"),
        ("asked by josé@laptop", "asked by somebody"),
        ("quorumshift stop 20261123T065000Z-ada-laptop", "quorumshift stop 20261123T065000Z"),
    ],
)
def test_shared_report_redacts_account_ids_addresses_and_user_names(
    text: str, becomes: str
) -> None:
    redacted = shared({**build_report_data(), "cause": text})
    assert redacted["cause"].startswith(becomes)
    everything = json.dumps(redacted)
    assert "123456789012" not in everything
    assert "10.0.0." not in everything


def test_shared_report_redacts_the_initiator_and_the_approver() -> None:
    """A name needn't look like an email address: the GitHub action passes a user name and a URL."""
    who = "octocat, https://github.com/owner/name/actions/runs/1"
    news = [
        {"at": 1.0, "kind": "request", "text": f"image v1; initiator {who}; whenBusy fail"},
        {"at": 2.0, "kind": "hook", "text": "Approval: yes. approved by Ada L."},
    ]
    check = {"name": "Approval", "passed": True, "reason": "approved by Ada L."}
    checks = [{**check, "evidence": {"by": "Ada L."}}]
    report = {**build_report_data(), "facts": {"started by": who}, "news": news, "checks": checks}
    redacted = shared(report)
    assert redacted["facts"] == {"started by": "somebody"}
    assert redacted["news"][0]["text"] == "image v1; initiator somebody; whenBusy fail"
    assert "octocat" not in json.dumps(redacted)
    assert "Ada" not in json.dumps(redacted)
    assert report["facts"] == {"started by": who}


@pytest.mark.parametrize("execution", ["", "release-7"])
@pytest.mark.parametrize("who", ["Grace H.", "Grace (on call), https://github.com/o/n/runs/1"])
def test_a_shared_report_does_not_name_who_blocked_the_deployment(who: str, execution: str) -> None:
    def describe(name: str) -> str:
        return f"deployment d-1 is in progress{format_origin(name, execution)}. Wait (or stop it)."

    assert shared({**build_report_data(), "cause": describe(who)})["cause"] == describe("somebody")


@pytest.mark.parametrize(
    "who", ["Grace H.", "Grace, https://github.com/o/n/actions/runs/1", "CI deploys for Grace", ""]
)
def test_a_shared_report_does_not_name_who_preempted_the_deployment(who: str) -> None:
    def preempted_by(name: str) -> dict[str, Any]:
        mark = build_preemption_record("hotfix-7", name, "commit 0123abc of owner/name")
        return {
            **build_report_data(),
            "cause": f"The deployment was preempted: {mark.reason}.",
            "checks": [{"name": mark.name, "reason": mark.reason, "evidence": mark.evidence}],
            "news": [{"at": 1.0, "kind": "hook", "text": f"Continue: fail. {mark.reason}"}],
        }

    redacted, expected = shared(preempted_by(who)), preempted_by(who and "somebody")
    for key in ("cause", "checks", "news"):
        assert redacted[key] == expected[key]
