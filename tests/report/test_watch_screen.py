"""Tests the live terminal screen of ``quorumshift watch``, using recorded executions.

``replay_recording("deployed", "WaitForDeployment", times=8)`` replays the ``deployed`` recording
until it enters that state for the eighth time, which is during the traffic shift. By the 15th time,
the handover has started. ``after`` is the number of seconds since the last poll.

Expected names, addresses and times come from the recordings, each of which has four alarms. In
``deployed``, blue is 127.71.2.13 to .15, and green is .16 to .18. In ``stopped``, which a user
stops during the handover, blue is .19 to .21. In ``rolled-back``, five green tasks exit.
"""

import io
import re
from dataclasses import replace

import pytest
from rich.console import Console

from quorumshift.domain.deployment.approval import build_handover_approval_request
from quorumshift.domain.serialization import to_json
from quorumshift.report.read.timeline import Timeline
from quorumshift.report.render.watch import Picture, WatchScreen
from quorumshift.report.terminal import can_draw, live_display
from tests.report.execution_data import REVISION, build_rollout
from tests.report.recorded import assert_matches_golden_file, replay_recording
from tests.report.screens import build_latest_scene, render_screen


def test_screen_shows_the_request_and_stop_command_before_the_first_event() -> None:
    replay = replay_recording("deployed", "Receive")
    text = render_screen(Timeline().read_scene(replay.execution, replay.execution.started))
    assert "In progress" in text
    assert "image v1" in text
    assert "quorumshift stop github-1001-deploy" in text


def test_screen_shows_the_build_until_a_revision_is_registered() -> None:
    replay = replay_recording("deployed", "Receive")
    replay.timeline.set_data({"build": {"id": "b:1", "status": "running", "phase": "BUILD"}})
    assert "build    b:1 running, phase BUILD" in render_screen(build_latest_scene(replay))
    replay.timeline.set_data({**replay.timeline.position.document, "revision": REVISION})
    assert "build " not in render_screen(build_latest_scene(replay))


def test_screen_shows_state_and_revisions_but_no_traffic_during_cluster_verification() -> None:
    text = render_screen(build_latest_scene(replay_recording("deployed", "VerifyRaft")), after=65)
    assert "RegisterTaskDefinition → VerifyRaft for 1:05" in " ".join(text.split())
    assert "sample:2 → sample:3" in text
    assert "traffic" not in text


def test_screen_shows_approve_and_reject_commands_only_while_approval_is_pending() -> None:
    replay = replay_recording("deployed", "WaitForDeployment", times=8)
    stages = [{"name": "AfterAllowTraffic", "status": "running"}]
    checks = [to_json(build_handover_approval_request("", 0))]
    document = {"observation": {"rollout": build_rollout(stages=stages), "checks": checks}}
    replay.timeline.set_data(document)
    wanted = "approval  waiting for `quorumshift approve` or `quorumshift reject`"
    assert wanted in render_screen(build_latest_scene(replay))
    checks.clear()
    replay.timeline.set_data(document)
    assert wanted not in render_screen(build_latest_scene(replay))


def test_screen_shows_stages_weights_alarms_and_voters_during_the_traffic_shift() -> None:
    replay = replay_recording("deployed", "WaitForDeployment", times=8)
    text = render_screen(build_latest_scene(replay))
    assert "▶ AllowTraffic" in text
    assert "✔ BeforeAllowTraffic" in text
    assert "· AfterAllowTraffic" in text
    traffic = next(line for line in text.splitlines() if "traffic  █" in line)
    weights = replay.record.traffic
    assert f"blue {weights.blue:g}%, green {weights.green:g}%" in traffic
    # The bar is 40 characters wide, with █ for blue and ▒ for green.
    assert traffic.count("▒") == round(40 * weights.green / 100)
    assert traffic.count("█") + traffic.count("▒") == 40
    assert "AfterInstall pass" in text
    assert "4 not firing" in text
    assert "3 voters: 127.71.2.13 (leader), 127.71.2.14, 127.71.2.15" in text
    assert "learner" not in text


def test_screen_lists_voters_by_colour_during_and_after_the_handover() -> None:
    replay = replay_recording("deployed", "VerifyOutcome")
    news = [one.text for one in replay.timeline.entries if one.kind == "votes"]
    assert news[0] == "3 blue"
    assert news[-1] == "3 green"
    text = render_screen(build_latest_scene(replay))
    assert "green    3 voters: 127.71.2.16 (leader), 127.71.2.17, 127.71.2.18" in text
    assert "│ blue " not in text  # no row for blue members
    text = render_screen(
        build_latest_scene(replay_recording("deployed", "WaitForDeployment", times=15))
    )
    assert "blue     3 voters: 127.71.2.13 (leader), 127.71.2.14, 127.71.2.15" in text
    assert "green    1 voter: 127.71.2.16" in text


def test_screen_matches_the_golden_file() -> None:
    replay = replay_recording("deployed", "WaitForDeployment", times=17)
    assert_matches_golden_file("picture.txt", render_screen(build_latest_scene(replay), height=22))


def test_screen_shows_the_members_from_the_latest_poll_during_a_rollback() -> None:
    """By the second wait, the rollback has been polled once. The handover had already removed the
    blue voter .20. The learner .24 appears only in the rollback's poll, not in the deployment's
    last poll. It has no colour there, so it's listed under ``others``."""
    text = render_screen(
        build_latest_scene(replay_recording("stopped", "WaitForRollback", times=2))
    )
    assert "rollback    the votes are being handed back to blue" in text
    assert "blue      2 voters: 127.71.2.19, 127.71.2.21" in text
    assert "others    1 learner: 127.71.2.24" in text


def test_final_screen_of_a_stopped_deployment_shows_the_failed_hook_and_the_rollback() -> None:
    text = render_screen(build_latest_scene(replay_recording("stopped")))
    assert text.startswith("╭─ Rolled back (StoppedByRequest) · github-1003-deploy · 0:34 ─")
    assert "AfterAllowTraffic FAIL" in text
    flat = " ".join(text.replace("│", " ").split())
    assert "AfterAllowTraffic: the rollout was stopped (the votes are with blue)" in flat
    assert "blue 100%, green 0%" in text
    assert "blue      3 voters: 127.71.2.19 (leader), 127.71.2.20, 127.71.2.21" in text
    assert "│ green " not in text  # no row for green members
    assert "somebody stopped the rollout" in text
    assert "✘ AfterAllowTraffic" in text
    assert "quorumshift status" in text
    assert "quorumshift stop" not in text


def test_screen_shows_how_many_green_tasks_stopped_and_why() -> None:
    text = render_screen(build_latest_scene(replay_recording("rolled-back", "StopDeployment")))
    assert "tasks    5 green tasks stopped. Latest reason: Essential container in task" in text
    assert "▶ Install" in text


def test_screen_shows_a_firing_alarm_and_whether_alarms_are_ignored() -> None:
    replay = replay_recording("deployed", "WaitForDeployment", times=8)
    document = replay.timeline.position.document
    observation = document["observation"]
    alarm = {**observation["alarms"][0], "ringing": True, "reason": "too slow"}
    replay.timeline.set_data(
        {
            **document,
            "observation": {**observation, "alarms": [alarm, *observation["alarms"][1:]]},
        }
    )
    assert f"{alarm['name']} in ALARM: too slow" in render_screen(build_latest_scene(replay))
    rollout = {**observation["rollout"], "ignoresAlarms": True}
    observation = replay.timeline.position.document["observation"] | {"rollout": rollout}
    replay.timeline.set_data({**document, "observation": observation})
    unwrapped = " ".join(render_screen(build_latest_scene(replay)).replace("│", "").split())
    assert f"{alarm['name']} in ALARM (all alarms are ignored): too slow" in unwrapped


def test_screen_labels_disabled_alarms_as_disabled() -> None:
    replay = replay_recording("deployed", "WaitForDeployment", times=8)
    document = replay.timeline.position.document
    observation = document["observation"]
    alarms = [{**one, "off": True} for one in observation["alarms"]]
    replay.timeline.set_data({**document, "observation": {**observation, "alarms": alarms}})
    assert f"{len(alarms)} disabled in the deployment group" in render_screen(
        build_latest_scene(replay)
    )


@pytest.mark.parametrize("name", ["deployed", "stopped", "rolled-back"])
@pytest.mark.parametrize(("width", "height"), [(80, 24), (40, 10), (200, 60)])
def test_screen_fits_the_width_and_fills_spare_lines_with_up_to_eight_events(
    name: str, width: int, height: int
) -> None:
    lines = render_screen(
        build_latest_scene(replay_recording(name)), width=width, height=height
    ).splitlines()
    assert max(map(len, lines)) <= width
    event_count = sum(bool(re.match(r" +\d+:\d\d  ", line)) for line in lines)
    assert event_count == max(0, min(8, height - (len(lines) - event_count)))


def test_stop_command_with_an_80_character_execution_name_is_not_truncated(monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setenv("TERM", "xterm-256color")
    replay, name, stream = replay_recording("deployed", "VerifyRaft"), "n" * 80, io.StringIO()
    now = build_latest_scene(replace(replay, execution=replace(replay.execution, name=name)))
    stream.isatty = lambda: True
    with live_display(stream, lambda: Picture(now, now.at), screen=True) as redraw:
        redraw()
        assert name in "".join(stream.getvalue().split())
    assert f"  next  quorumshift stop {name}\n" in stream.getvalue()
    assert "n…" not in stream.getvalue()  # how a truncated name would end


def test_screen_warns_while_aws_is_slow_or_failing() -> None:
    """The warning appears after 10 seconds without a response. ``complain`` adds a note, which the
    next ``show`` clears."""
    replay = replay_recording("deployed", "VerifyRaft")
    assert "No response from AWS" not in render_screen(build_latest_scene(replay), after=9)
    assert "No response from AWS for 0:42" in render_screen(build_latest_scene(replay), after=42)
    scene = build_latest_scene(replay)
    assert "note     no reply from AWS" in render_screen(scene, note="no reply from AWS")
    view = WatchScreen(scene)
    view.complain("no reply from AWS")
    assert view.build_picture().note == "no reply from AWS"
    view.show(scene, [])
    assert view.build_picture().note == ""


def test_screen_renders_execution_data_with_unexpected_types() -> None:
    replay = replay_recording("deployed", "VerifyRaft")
    replay.timeline.set_data({"observation": {"rollout": "?", "checks": 1}, "revision": []})
    assert "VerifyRaft" in render_screen(build_latest_scene(replay))


def test_no_color_variable_disables_colour_codes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NO_COLOR", "1")
    stream = io.StringIO()
    replay = replay_recording("stopped")
    Console(file=stream, width=80, force_terminal=True).print(
        Picture(build_latest_scene(replay), 0.0)
    )
    # Foreground colour codes start with ESC[3, but ESC[3m is italics.
    assert "\N{ESCAPE}[3" not in stream.getvalue().replace("\N{ESCAPE}[3m", "")


def test_live_screen_is_disabled_for_pipes_and_dumb_terminals(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    class Terminal(io.StringIO):
        encoding = "utf-8"

        def isatty(self) -> bool:
            return True

    monkeypatch.setenv("TERM", "xterm-256color")
    assert can_draw(Terminal())
    assert not can_draw(io.StringIO())
    monkeypatch.setenv("TERM", "dumb")
    assert not can_draw(Terminal())


def test_screen_shows_the_environment_in_its_heading() -> None:
    replay = replay_recording("deployed", "Receive")
    replay.timeline.set_data({"safeguards": {"environment": "staging"}})
    assert "In progress · staging · " in render_screen(build_latest_scene(replay))
