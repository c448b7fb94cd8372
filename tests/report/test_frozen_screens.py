"""Compares every screen of an execution with its golden file.

``guard.json.xz`` has rolling deployments as the named releases ran them, in the format of the
blue/green recordings (see recorded.py). Set ``QUORUMSHIFT_REGENERATE=1`` to update the files.
"""

import json
import lzma

import pytest

from quorumshift.adapters.aws.stepfunctions.history import read_event
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.serialization import to_json
from quorumshift.report.render.history import format_history_page
from quorumshift.report.web.page import PageModel
from tests.report.recorded import (
    RECORDED,
    assert_matches_golden_file,
    load_recording,
    replay_events,
)
from tests.report.screens import build_latest_scene, render_screen

GUARD_RECORDINGS = ("guard-0.2.0-deployed", "guard-0.10.0-rolled-back", "guard-0.10.0-held")
RUNNING = {"status": "RUNNING", "stopDate": None, "error": "", "cause": ""}


def describe_frames(frames):
    """List each caption of the web page, and each change to its nodes."""
    for frame in frames:
        if "says" in frame:
            yield frame["says"]
        if "nodes" in frame:
            yield "  " + ", ".join(
                "{name} {colour} {standing}".format(**node) for node in frame["nodes"]
            )


@pytest.mark.parametrize("name", ["rolled-back", *GUARD_RECORDINGS])
def test_every_screen_of_a_recorded_execution_matches_its_golden_file(name):
    if name in GUARD_RECORDINGS:
        recording = json.loads(lzma.decompress((RECORDED / "guard.json.xz").read_bytes()))[name]
    else:
        recording = load_recording(name)
    described, events = recording["described"], recording["events"]
    ended = replay_events(described, events)
    halfway = replay_events(described | RUNNING, events[: len(events) // 2])
    page = PageModel(Policy())
    page.add_histories(filter(None, map(read_event, events)), ())
    data = page.build_full_data(ended.execution, ended.execution.started)
    screens = {
        "watch, halfway": render_screen(build_latest_scene(halfway), height=1),
        "watch --output json, halfway": json.dumps(to_json(halfway.record), sort_keys=True),
        "watch, without a terminal": "\n".join([*ended.lines, ended.page]),
        "history": format_history_page([ended.record]),
        "job summary": ended.markdown().partition("### States")[0],
        "report": "\n".join([data["heading"], *describe_frames(data["frames"])]),
    }
    text = "".join(f"== {title}\n{screen.strip()}\n\n" for title, screen in screens.items())
    assert_matches_golden_file(f"{name}.screens.txt", text.rstrip() + "\n")
