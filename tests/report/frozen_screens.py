"""Renders every screen of a recorded execution, for comparison with a golden file."""

import json

from quorumshift.adapters.aws.stepfunctions.history import read_event
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.serialization import to_json
from quorumshift.report.render.history import format_history_page
from quorumshift.report.web.page import PageModel
from tests.report.recorded import replay_events
from tests.report.screens import build_latest_scene, render_screen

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


def render_every_screen(recording):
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
    return text.rstrip() + "\n"
