"""The schemas of what the command prints. Whole outputs are held against them where a stage is up:
``tests/rehearsal/test_every_verb.py``."""

from __future__ import annotations

import argparse
import json
from typing import Any

import pytest

from quorumshift.cli.documents import DOCUMENTS
from quorumshift.cli.main import main, parser
from quorumshift.domain.data import to_json
from tests.doctor.test_report import TREE, as_json
from tests.report.matching import misfits
from tests.report.recorded import NAMES, replayed
from tests.report.test_plan import as_json as plan_as_json
from tests.report.test_plan import prospect
from tests.report.test_preview import PREVIEW

OF_THE_REHEARSAL = {"rehearse"}
"""Its own distribution says what it prints."""


def test_every_verb_that_prints_json_has_a_schema() -> None:
    (verbs,) = (one for one in parser()._actions if isinstance(one, argparse._SubParsersAction))
    prints = {
        verb
        for verb, its in verbs.choices.items()
        if any("json" in (option.choices or ()) for option in its._actions)
    }
    assert prints - OF_THE_REHEARSAL == set(DOCUMENTS)


@pytest.mark.parametrize("name", NAMES)
def test_a_recorded_execution_fits(name: str) -> None:
    told = replayed(name)
    followed = {**told.record, "timeline": to_json(told.timeline.entries)}
    for verb, document in {"watch": followed, "deploy": followed, "history": [told.record]}.items():
        assert misfits(verb, json.loads(json.dumps(document))) == []


def test_what_is_made_without_an_execution_fits() -> None:
    declined = {"execution": None, "ending": "refused", "preview": to_json(PREVIEW)}
    assert misfits("deploy", declined) == []
    assert misfits("doctor", json.loads(json.dumps(as_json(TREE)))) == []
    plan = json.loads(plan_as_json(prospect("locks-come-before-the-first-change")))
    assert misfits("plan", plan) == []


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"ending": "exploded"}, "'exploded' is not one of"),
        ({"seconds": "long"}, "'long' is not of type 'number'"),
        ({"colour": "red"}, "'colour' was unexpected"),
    ],
)
def test_a_misfit_is_found(change: dict[str, Any], said: str) -> None:
    (found,) = misfits("watch", {**replayed("deployed").record, **change})
    assert said in found


def printed(verb: str, capsys: pytest.CaptureFixture[str]) -> dict[str, Any]:
    assert main(["schema", verb]) == 0
    return dict(json.loads(capsys.readouterr().out))


def test_a_schema_says_what_the_keys_mean(capsys: pytest.CaptureFixture[str]) -> None:
    found = printed("status", capsys)
    assert found["$schema"] == "https://json-schema.org/draft/2020-12/schema"
    row = found["$defs"]["NodeRow"]["properties"]["lockedUntil"]
    assert row["description"] == "When its lock ends, in epoch seconds; `null`: it is not locked."
    assert row["type"] == ["number", "null"]
    assert found["$defs"]["HookResult"]["properties"]["unmade"]["default"] is False


@pytest.mark.parametrize("verb", DOCUMENTS)
def test_every_key_is_described(verb: str, capsys: pytest.CaptureFixture[str]) -> None:
    bare = {
        f"{name}.{key}"
        for name, one in printed(verb, capsys)["$defs"].items()
        for key, its in one.get("properties", {}).items()
        if "description" not in its
    }
    assert bare == set()


def test_without_rehearsals_it_says_how_to_install_them(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("quorumshift.cli.installation.find_spec", lambda _: None)
    assert main(["schema", "rehearse"]) == 2
    assert "rehearsals are not installed here" in capsys.readouterr().err
