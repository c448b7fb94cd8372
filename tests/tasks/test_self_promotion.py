"""A revision whose nodes would vote by themselves is refused before anything is registered."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from quorumshift.cli import preview
from quorumshift.config import Deployment
from quorumshift.domain.data import from_json
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.request import Request
from quorumshift.settings import Settings
from tasks import register_task_definition
from tasks.wiring import wiring
from tests.sample import SETTINGS
from tests.tasks.aws import MemoryAws
from tests.tasks.test_deploy_tasks import validated


@pytest.mark.parametrize("asked", [{}, {"image": "v2"}, {"taskDefinition": "sample:11"}])
@pytest.mark.parametrize(
    ("settings", "name", "value"),
    [
        (replace(SETTINGS, dialect="snaketron"), "SNAKETRON_RAFT_PROMOTION", "orchestrated"),
        (replace(SETTINGS, raft_waits_with="JOIN=when=told"), "JOIN", "when=told"),
    ],
)
def test_only_a_revision_with_the_mark_is_deployed(
    aws: MemoryAws,
    monkeypatch: pytest.MonkeyPatch,
    asked: dict[str, str],
    settings: Settings,
    name: str,
    value: str,
) -> None:
    for variable, text in settings.environment().items():
        monkeypatch.setenv(variable, text)
    revision = aws.apis["ecs"].answers["describe_task_definition"]["taskDefinition"]
    (container,) = revision["containerDefinitions"]
    marked = {"environment": [{"name": name, "value": value}]}
    for wrong in ({"image": "to-be-copied"}, {"environment": [{"name": name, "value": "hunter2"}]}):
        revision["containerDefinitions"] = [{"name": "sidecar", **marked}, container | wrong]
        with pytest.raises(InvalidRequest, match=f"sample:11 lacks {name}={value}, so") as caught:
            register_task_definition.handler(validated(asked), None)
        assert "hunter2" not in str(caught.value)
    revision["containerDefinitions"] = [container | marked]
    assert register_task_definition.handler(validated(asked), None)["to"].endswith("sample:11")


@pytest.mark.usefixtures("aws")
def test_the_command_says_so_before_it_starts_anything(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORUMSHIFT_RAFT_WAITS_WITH", "JOIN=off")
    monkeypatch.setattr(preview, "_votes", lambda _: ("", [], []))
    w = wiring()
    service = Mock(wiring=w, definitions=w.definitions, images=w.images, deployments=w.deployments)
    service.configuration.deployment = Deployment()
    service.executions.newest.return_value = iter(())
    (refusal,) = preview.gather(service, from_json(Request, validated({})["request"])).refusals
    assert refusal.startswith("sample:11 lacks JOIN=off")
