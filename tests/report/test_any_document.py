"""Reports do not fail on data of another version."""

from __future__ import annotations

import io
import json
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st
from rich.console import Console

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import Event, EventType, Execution
from quorumshift.report.github import as_markdown
from quorumshift.report.picture import Picture, scene
from quorumshift.report.record import as_text, line, record, worth_a_line
from quorumshift.report.timeline import Timeline
from quorumshift.report.web.page import PageModel, as_html
from tests.report.recorded import NAMES, replayed
from tests.report.web.histories import RESULTS

STRANGE = (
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

DOCUMENTS = {name: json.dumps(replayed(name).timeline.document) for name in NAMES}


def spots(value: Any) -> list[tuple[Any, Any]]:
    """Every place of a document: what holds it, and under which key or number."""
    rows = value.items() if isinstance(value, dict) else enumerate(value)
    found = []
    for key, inner in rows:
        found.append((value, key))
        if isinstance(inner, (dict, list)):
            found += spots(inner)
    return found


@st.composite
def documents(draw: st.DrawFn) -> dict[str, Any]:
    """A real document with strange values in some places."""
    document = json.loads(DOCUMENTS[draw(st.sampled_from(NAMES))])
    for _ in range(draw(st.integers(1, 4))):
        places = spots(document)
        holder, key = places[draw(st.integers(0, len(places) - 1))]
        holder[key] = json.loads(draw(st.sampled_from(STRANGE)))
    return dict(document)


def of_votes(document: dict[str, Any]) -> list[Event]:
    """The same document, as the states of the handover would have left it."""
    return [Event(n, 1.0, EventType.LEFT, state, document) for n, state in enumerate(RESULTS)]


@settings(max_examples=60, deadline=None)
@given(documents(), st.sampled_from(["RUNNING", "FAILED", "ABORTED"]))
def test_a_document_of_any_shape_can_be_shown(document: dict[str, Any], status: str) -> None:
    timeline = Timeline()
    timeline.take(Event(1, 0.0, EventType.ENTERED, "FromTomorrow"))
    news = timeline.take(Event(2, 1.0, EventType.LEFT, "FromTomorrow", document))
    assert all(isinstance(line(one), str) for one in worth_a_line(news))
    execution = Execution("arn:e", "e", status, 0.0, None, {}, "", "")
    found = record(execution, timeline.place, 2.0)
    assert as_text(found)
    assert as_markdown(found, timeline)
    story = PageModel(Policy())
    story.take_all([Event(2, 1.0, EventType.LEFT, "FromTomorrow", document)], of_votes(document))
    assert as_html(story.whole(execution, 2.0))
    console = Console(file=io.StringIO(), width=80)
    console.print(Picture(scene(execution, timeline, 2.0), 2.0))
