"""The picture of a deployment at several moments of recorded executions."""

from __future__ import annotations

import io
import re
from dataclasses import replace

import pytest
from rich.console import Console

from quorumshift.domain.deployment.approval import build_handover_approval_request
from quorumshift.domain.serialization import to_json
from quorumshift.report.terminal import can_draw, live_display
from quorumshift.report.timeline import Timeline
from quorumshift.report.watch_screen import Picture, WatchScreen, build_scene
from tests.report.recorded import is_as_kept, replayed
from tests.report.screens import drawn, seen


def test_before_anything_is_known() -> None:
    told = replayed("deployed", "Receive")
    text = drawn(build_scene(told.execution, Timeline(), told.execution.started))
    assert "In progress" in text
    assert "image v1" in text
    assert "quorumshift stop github-1001-deploy" in text


def test_while_a_commit_is_built() -> None:
    told = replayed("deployed", "Receive")
    told.timeline.document = {"build": {"id": "b:1", "status": "running", "phase": "BUILD"}}
    assert "build    b:1 running, phase BUILD" in drawn(seen(told))
    told.timeline.document = {**told.timeline.document, "revision": {"to": "app:2"}}
    assert "build " not in drawn(seen(told))


def test_while_the_cluster_is_verified() -> None:
    text = drawn(seen(replayed("deployed", "VerifyRaft")), after=65)
    assert "RegisterTaskDefinition → VerifyRaft for 1:05" in " ".join(text.split())
    assert "sample:2 → sample:3" in text
    assert "traffic" not in text


def test_while_a_person_is_waited_for() -> None:
    told = replayed("deployed", "WaitForDeployment", times=8)
    stages = [{"name": "AfterAllowTraffic", "status": "running"}]
    checks = [to_json(build_handover_approval_request("", 0))]
    told.timeline.document = {"observation": {"rollout": {"stages": stages}, "checks": checks}}
    wanted = "approval  waiting for `quorumshift approve` or `quorumshift reject`"
    assert wanted in drawn(seen(told))
    checks.clear()
    assert wanted not in drawn(seen(told))


def test_while_the_traffic_moves() -> None:
    told = replayed("deployed", "WaitForDeployment", times=8)
    text = drawn(seen(told))
    assert "▶ AllowTraffic" in text
    assert "✔ BeforeAllowTraffic" in text
    assert "· AfterAllowTraffic" in text
    traffic = next(line for line in text.splitlines() if "traffic  █" in line)
    weights = told.record["traffic"]
    assert f"blue {weights['blue']:g}%, green {weights['green']:g}%" in traffic
    assert traffic.count("▒") == round(40 * weights["green"] / 100)
    assert traffic.count("█") + traffic.count("▒") == 40
    assert "AfterInstall pass" in text
    assert "4 not firing" in text
    assert "3 voters: 127.71.2.13 (leader), 127.71.2.14, 127.71.2.15" in text
    assert "learner" not in text


def test_while_the_votes_move() -> None:
    told = replayed("deployed", "VerifyOutcome")
    news = [one.text for one in told.timeline.entries if one.kind == "votes"]
    assert news[0] == "3 blue"
    assert news[-1] == "3 green"
    text = drawn(seen(told))
    assert "green    3 voters: 127.71.2.16 (leader), 127.71.2.17, 127.71.2.18" in text
    assert "│ blue " not in text
    text = drawn(seen(replayed("deployed", "WaitForDeployment", times=15)))
    assert "blue     3 voters: 127.71.2.13 (leader), 127.71.2.14, 127.71.2.15" in text
    assert "green    1 voter: 127.71.2.16" in text


def test_the_reviewed_picture_is_what_the_command_draws() -> None:
    told = replayed("deployed", "WaitForDeployment", times=17)
    is_as_kept("picture.txt", drawn(seen(told), height=22))


def test_while_it_is_rolled_back_who_votes_is_as_the_rollback_sees_it() -> None:
    text = drawn(seen(replayed("stopped", "WaitForRollback", times=2)))
    assert "rollback    the votes are being handed back to blue" in text
    assert "blue      2 voters: 127.71.2.19, 127.71.2.21" in text
    assert "others    1 learner: 127.71.2.24" in text


def test_a_hook_that_says_no_and_the_end() -> None:
    text = drawn(seen(replayed("stopped")))
    assert text.startswith("╭─ Rolled back (StoppedByRequest) · github-1003-deploy · 0:34 ─")
    assert "AfterAllowTraffic FAIL" in text
    flat = " ".join(text.replace("│", " ").split())
    assert "AfterAllowTraffic: the rollout was stopped (the votes are with blue)" in flat
    assert "blue 100%, green 0%" in text
    assert "blue      3 voters: 127.71.2.19 (leader), 127.71.2.20, 127.71.2.21" in text
    assert "│ green " not in text
    assert "somebody stopped the rollout" in text
    assert "✘ AfterAllowTraffic" in text
    assert "quorumshift status" in text
    assert "quorumshift stop" not in text


def test_tasks_of_green_that_stopped() -> None:
    text = drawn(seen(replayed("rolled-back", "StopDeployment")))
    assert "tasks    5 green tasks stopped. Latest reason: Essential container in task" in text
    assert "▶ Install" in text


def test_an_alarm_in_alarm_state() -> None:
    told = replayed("deployed", "WaitForDeployment", times=8)
    document = told.timeline.document
    observation = document["observation"]
    alarm = {**observation["alarms"][0], "ringing": True, "reason": "too slow"}
    told.timeline.document = {
        **document,
        "observation": {**observation, "alarms": [alarm, *observation["alarms"][1:]]},
    }
    assert f"{alarm['name']} in ALARM: too slow" in drawn(seen(told))
    rollout = {**observation["rollout"], "ignoresAlarms": True}
    told.timeline.document["observation"] |= {"rollout": rollout}
    unwrapped = " ".join(drawn(seen(told)).replace("│", "").split())
    assert f"{alarm['name']} in ALARM (all alarms are ignored): too slow" in unwrapped


def test_alarms_that_are_switched_off_are_not_called_quiet() -> None:
    told = replayed("deployed", "WaitForDeployment", times=8)
    document = told.timeline.document
    observation = document["observation"]
    alarms = [{**one, "off": True} for one in observation["alarms"]]
    told.timeline.document = {**document, "observation": {**observation, "alarms": alarms}}
    assert f"{len(alarms)} disabled in the deployment group" in drawn(seen(told))


@pytest.mark.parametrize("name", ["deployed", "stopped", "rolled-back"])
@pytest.mark.parametrize(("width", "height"), [(80, 24), (40, 10), (200, 60)])
def test_the_picture_fits_the_terminal(name: str, width: int, height: int) -> None:
    lines = drawn(seen(replayed(name)), width=width, height=height).splitlines()
    assert max(map(len, lines)) <= width
    news = sum(bool(re.match(r" +\d+:\d\d  ", line)) for line in lines)
    assert news == max(0, min(8, height - (len(lines) - news)))


def test_a_command_with_the_longest_name_stays_whole(monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setenv("TERM", "xterm-256color")
    now, name, stream = seen(replayed("deployed", "VerifyRaft")), "n" * 80, io.StringIO()
    now = replace(now, execution=replace(now.execution, name=name))
    stream.isatty = lambda: True
    with live_display(stream, lambda: Picture(now, now.polled_at), screen=True) as redraw:
        redraw()
        assert name in "".join(stream.getvalue().split())
    assert f"  next  quorumshift stop {name}\n" in stream.getvalue()
    assert "n…" not in stream.getvalue()


def test_the_picture_says_if_aws_is_slow_or_fails() -> None:
    told = replayed("deployed", "VerifyRaft")
    assert "No response from AWS" not in drawn(seen(told), after=9)
    assert "No response from AWS for 0:42" in drawn(seen(told), after=42)
    view = WatchScreen(told.execution)
    view.show(told.execution, told.timeline, [])
    view.complain("no reply from AWS")
    text = drawn(replace(seen(told), note="no reply from AWS"))
    assert "note     no reply from AWS" in text
    assert "no reply from AWS" in drawn(view.build_picture().scene)
    view.show(told.execution, told.timeline, [])
    assert "no reply from AWS" not in drawn(view.build_picture().scene)


def test_data_of_another_version_can_be_drawn() -> None:
    told = replayed("deployed", "VerifyRaft")
    told.timeline.document = {"observation": {"rollout": "?", "checks": 1}, "revision": []}
    assert "VerifyRaft" in drawn(seen(told))


def test_without_colours_there_is_no_colour(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NO_COLOR", "1")
    stream = io.StringIO()
    told = replayed("stopped")
    Console(file=stream, width=80, force_terminal=True).print(Picture(seen(told), 0.0))
    assert "\N{ESCAPE}[3" not in stream.getvalue().replace("\N{ESCAPE}[3m", "")


def test_only_a_terminal_that_can_redraw_is_drawn_on(monkeypatch: pytest.MonkeyPatch) -> None:
    class Terminal(io.StringIO):
        encoding = "utf-8"

        def isatty(self) -> bool:
            return True

    monkeypatch.setenv("TERM", "xterm-256color")
    assert can_draw(Terminal())
    assert not can_draw(io.StringIO())
    monkeypatch.setenv("TERM", "dumb")
    assert not can_draw(Terminal())
