"""Tests the Markdown job summary for GitHub Actions, using recorded executions.

Expected names, revisions and times come from the recordings in ``tests/testdata/executions``.
"""

import re

from tests.report.recorded import (
    find_state_entries,
    load_recording,
    replay_events,
    replay_recording,
)


def test_job_summary_shows_the_outcome_duration_hook_evidence_and_timeline() -> None:
    page = replay_recording("deployed").markdown("https://console", "Nothing is left to do.")
    assert page.startswith("## ✅ Deployed: sample:3\n")
    assert "[github-1001-deploy](https://console)" in page
    assert "| took | 0:32 |" in page
    assert page.count("<summary>Evidence for ") == 5  # one for each hook
    assert '"locked": [' in page
    assert "| AfterAllowTraffic | pass | Without blue, 3 of 3 voters stay healthy" in page
    assert "| 09:05:43 | Deployment: AllowTraffic | traffic | blue 90%, green 10% |" in page
    assert page.rstrip().endswith("Nothing is left to do.")
    assert (
        "↩️ Rolled back to revision sample:1: revision sample:2"
        in replay_recording("rolled-back").markdown()
    )


def test_state_diagram_counts_repeated_transitions_and_marks_failed_states() -> None:
    recorded = load_recording("deployed")
    events = list(recorded["events"])
    index = find_state_entries(events, "VerifyRaft")[0]
    failed = {
        "id": 9000,
        "type": "LambdaFunctionFailed",
        "timestamp": events[index]["timestamp"],
        "lambdaFunctionFailedEventDetails": {
            "error": "Transient",
            "cause": '{"errorMessage": "nobody answers\\nyet", "errorType": "Transient"}',
        },
    }
    page = replay_events(
        recorded["described"], [*events[: index + 1], failed, *events[index + 1 :]]
    ).markdown()
    assert "| ERROR | VerifyRaft failed: Transient: nobody answers yet |" in page
    assert "    class VerifyRaft failed\n" in page
    assert re.search(r"WaitForDeployment -->\|\d\d times\| PollDeployment\n", page)
    assert "    style Deployed fill:#2da44e" in page  # green


def test_job_summary_escapes_markdown_html_and_mentions_in_untrusted_text() -> None:
    recorded = load_recording("stopped")
    cause = 'a|b <img src=x> [x](y) @team\n## "new"'
    for event in recorded["events"]:
        details = event.get("stateExitedEventDetails", {})
        if "output" in details:
            details["output"] = details["output"].replace(
                "3 green tasks run", "```\\n<b>|@team 3 green tasks run"
            )
    page = replay_events({**recorded["described"], "cause": cause}, recorded["events"]).markdown()
    assert "<img" not in page
    assert "<b>" not in page
    assert "@team" not in page
    assert "\na\\|b &lt;img src=x> \\[x\\](y) &#64;team ## " in page
    rows = [line for line in page.splitlines() if line.startswith("| AfterInstall |")]
    assert len(rows) == 1
    assert "\\`\\`\\` &lt;b>\\|&#64;team 3 green" in rows[0]
    assert page.count("```") % 2 == 0  # every code fence is closed
