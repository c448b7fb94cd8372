"""ECS itself replaces the tasks: the same verbs, answers and promises as with CodeDeploy."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from quorumshift_rehearsal.used_actions import FILE
from tests.browser import CHROMIUM
from tests.infra.permissions.test_grants import Names, functions
from tests.infra.template import Template, merged
from tests.rehearsal.on_the_page import a_person_approves_and_then_stops
from tests.rehearsal.test_every_verb import (
    a_deployment_that_is_rejected,
    a_node_is_replaced,
    a_rollback_that_is_stopped,
    kept,
    plan_foretells_what_was_called,
    while_nothing_runs,
)
from tests.rehearsal.test_rehearsal import ended_as_documented
from tests.synthesized import BY_ECS, ETCD, synthesized

NAMES = Names("sample")


def test_a_service_that_ecs_deploys_is_used_like_any_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    web = ["--web"] if CHROMIUM else []
    with kept(tmp_path, monkeypatch, capsys, "--engine", "ecs", *web) as stage:
        ended_as_documented(None, stage.result)
        assert [check["name"] for check in stage.result["hooks"]][-1] == "AfterAllowTraffic"
        while_nothing_runs(stage, tmp_path)
        plan_foretells_what_was_called(stage)
        assert "controller: ECS" in stage.run(0, "doctor")[0]
        a_node_is_replaced(stage, monkeypatch)
        a_rollback_that_is_stopped(stage, monkeypatch)
        a_deployment_that_is_rejected(stage, monkeypatch)
        if web:
            a_person_approves_and_then_stops(stage.described, tmp_path / "deploying")
        used = json.loads((Path(stage.result["logs"]) / FILE).read_text(encoding="utf-8"))
    assert ungranted(used) == {}


def ungranted(used: dict[str, list[str]]) -> dict[str, set[str]]:
    """What functions used and were not granted: the embedded AWS lets them."""
    template = Template(merged(synthesized(ETCD, BY_ECS)))
    found = {}
    for state, actions in used.items():
        role = functions(template)[NAMES.function(state)]["Role"]
        if lacking := set(actions) - set(template.granted(template.target(role))):
            found[state] = lacking
    return found
