"""Tests the JSON schemas of the CLI's output, and that reports tolerate malformed data.

tests/rehearsal/commands/test_every_verb.py validates complete outputs against a running service.
"""

import argparse
import io
import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from rich.console import Console

from quorumshift.cli.documents import DOCUMENTS
from quorumshift.cli.main import build_parser, main
from quorumshift.doctor.report import as_json
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import Event, EventType, Execution
from quorumshift.domain.serialization import to_json
from quorumshift.report.read.record import read_record
from quorumshift.report.read.timeline import Timeline
from quorumshift.report.render.github import format_job_summary
from quorumshift.report.render.record import (
    format_entry,
    format_record,
)
from quorumshift.report.render.watch import Picture
from quorumshift.report.web.page import PageModel, render_html
from tests.doctor.sample_report import SAMPLE_CHECK_GROUPS
from tests.report.recorded import RECORDING_NAMES, replay_recording
from tests.report.sample_plans import preview_planner_case
from tests.report.sample_results import PREVIEW
from tests.report.schema_validation import list_schema_errors
from tests.report.web.histories import HANDOVER_RESULT_KEYS

PLUGIN_COMMANDS = {"rehearse"}
"""The rehearsal package provides this command's schema."""


@pytest.mark.guard
def test_every_command_with_json_output_has_a_schema() -> None:
    (verbs,) = (
        one for one in build_parser()._actions if isinstance(one, argparse._SubParsersAction)
    )
    prints = {
        verb
        for verb, parser in verbs.choices.items()
        if any("json" in (option.choices or ()) for option in parser._actions)
    }
    # "actions" is the schema for `history --actions`, and not a command.
    assert prints - PLUGIN_COMMANDS == set(DOCUMENTS) - {"actions"}


@pytest.mark.parametrize("name", RECORDING_NAMES)
def test_recorded_executions_match_the_watch_deploy_and_history_schemas(name: str) -> None:
    replay = replay_recording(name)
    followed = {**to_json(replay.record), "timeline": to_json(replay.timeline.entries)}
    for verb, document in {
        "watch": followed,
        "deploy": followed,
        "history": [to_json(replay.record)],
    }.items():
        assert list_schema_errors(verb, json.loads(json.dumps(document))) == []


def test_refused_deploy_doctor_and_plan_outputs_match_their_schemas() -> None:
    declined = {"execution": None, "ending": "refused", "preview": to_json(PREVIEW)}
    assert list_schema_errors("deploy", declined) == []
    assert list_schema_errors("doctor", json.loads(json.dumps(as_json(SAMPLE_CHECK_GROUPS)))) == []
    plan = to_json(preview_planner_case("locks-come-before-the-first-change"))
    assert list_schema_errors("plan", plan) == []


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"ending": "exploded"}, "'exploded' is not one of"),
        ({"seconds": "long"}, "'long' is not of type 'number'"),
        ({"colour": "red"}, "'colour' was unexpected"),
    ],
)
def test_schema_validation_reports_a_wrong_value_wrong_type_or_unknown_key(
    change: dict[str, Any], said: str
) -> None:
    (found,) = list_schema_errors("watch", to_json(replay_recording("deployed").record) | change)
    assert said in found


def run_schema_command(verb: str, capsys: pytest.CaptureFixture[str]) -> dict[str, Any]:
    assert main(["schema", verb]) == 0
    return dict(json.loads(capsys.readouterr().out))


def test_schema_includes_descriptions_types_and_defaults(
    capsys: pytest.CaptureFixture[str],
) -> None:
    found = run_schema_command("status", capsys)
    assert found["$schema"] == "https://json-schema.org/draft/2020-12/schema"
    row = found["$defs"]["NodeRow"]["properties"]["lockedUntil"]
    assert row["description"] == "When its lock ends, in epoch seconds; `null`: it is not locked."
    assert row["type"] == ["number", "null"]
    assert found["$defs"]["HookResult"]["properties"]["unmade"]["default"] is False


@pytest.mark.parametrize("verb", DOCUMENTS)
def test_every_schema_property_has_a_description(
    verb: str, capsys: pytest.CaptureFixture[str]
) -> None:
    bare = {
        f"{name}.{key}"
        for name, one in run_schema_command(verb, capsys)["$defs"].items()
        for key, its in one.get("properties", {}).items()
        if "description" not in its
    }
    assert bare == set()


def test_schema_rehearse_reports_that_the_rehearsal_extra_is_missing(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("quorumshift.cli.missing_extras.find_spec", lambda _: None)
    assert main(["schema", "rehearse"]) == 2
    assert "the `rehearsal` extra is not installed" in capsys.readouterr().err


# Reports do not fail on data of another version.


ARBITRARY_JSON_VALUES = (
    "null",
    "true",
    "0",
    "1.5",
    '""',
    '"x"',
    "[]",
    '["x"]',
    "{}",
    '{"x": 1}',
    "[null]",
    "[{}]",
)

RECORDED = {
    name: json.dumps(replay_recording(name).timeline.position.document) for name in RECORDING_NAMES
}


def list_locations(value: Any) -> list[tuple[Any, Any]]:
    """Return the container and the key or index of every value in a JSON document."""
    items = value.items() if isinstance(value, dict) else enumerate(value)
    locations = []
    for key, inner in items:
        locations.append((value, key))
        if isinstance(inner, (dict, list)):
            locations += list_locations(inner)
    return locations


@st.composite
def corrupted_documents(draw: st.DrawFn) -> dict[str, Any]:
    """Generate a recorded execution's data, with up to four values replaced by arbitrary JSON."""
    document = json.loads(RECORDED[draw(st.sampled_from(RECORDING_NAMES))])
    for _ in range(draw(st.integers(1, 4))):
        locations = list_locations(document)
        container, key = locations[draw(st.integers(0, len(locations) - 1))]
        container[key] = json.loads(draw(st.sampled_from(ARBITRARY_JSON_VALUES)))
    return dict(document)


def build_handover_events(document: dict[str, Any]) -> list[Event]:
    """Return events in which each handover state outputs ``document``."""
    return [
        Event(n, 1.0, EventType.LEFT, state, document)
        for n, state in enumerate(HANDOVER_RESULT_KEYS)
    ]


@pytest.mark.extended
@settings(max_examples=60, deadline=None)
@given(corrupted_documents(), st.sampled_from(["RUNNING", "FAILED", "ABORTED"]))
def test_every_report_renders_corrupted_execution_data_and_unknown_states(
    document: dict[str, Any], status: str
) -> None:
    timeline = Timeline()
    timeline.add_event(Event(1, 0.0, EventType.ENTERED, "FromTomorrow"))
    news = timeline.add_event(Event(2, 1.0, EventType.LEFT, "FromTomorrow", document))
    assert all(isinstance(format_entry(one), str) for one in news)
    execution = Execution("arn:e", "e", status, 0.0, None, {}, "", "")
    found = read_record(execution, timeline.position, 2.0)
    assert format_record(found)
    assert format_job_summary(timeline.read_scene(execution, 2.0))
    model = PageModel(Policy())
    model.add_histories(
        [Event(2, 1.0, EventType.LEFT, "FromTomorrow", document)], build_handover_events(document)
    )
    assert render_html(model.build_full_data(execution, 2.0))
    console = Console(file=io.StringIO(), width=80)
    console.print(Picture(timeline.read_scene(execution, 2.0), 2.0))
