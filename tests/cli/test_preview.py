"""What ``deploy`` shows before it asks is what the function then does."""

from __future__ import annotations

from collections.abc import Iterator
from unittest.mock import Mock

import pytest

from quorumshift.cli import preview
from quorumshift.cli.requests import why_not_copied
from quorumshift.config import Deployment
from quorumshift.domain.releases import VERSION, StackRelease, unnumbered
from quorumshift.domain.request.request import KEYS, Request
from tasks.wiring import wiring
from tests.sample import DEFINITION
from tests.tasks.aws import MemoryAws
from tests.tasks.conftest import in_memory


@pytest.fixture
def aws(monkeypatch: pytest.MonkeyPatch) -> Iterator[MemoryAws]:
    yield in_memory(monkeypatch)
    wiring.cache_clear()


@pytest.mark.parametrize(("status", "after"), [("ACTIVE", f"{DEFINITION}11"), ("INACTIVE", None)])
def test_the_image_that_serves_gets_a_new_revision_only_if_its_own_was_deregistered(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch, status: str, after: str | None
) -> None:
    aws.apis["ecs"].answers["describe_task_definition"]["taskDefinition"]["status"] = status
    monkeypatch.setattr(preview, "_votes", lambda _: ("", [], []))
    w = wiring()
    service = Mock(wiring=w, definitions=w.definitions, images=w.images, deployments=w.deployments)
    service.configuration.deployment = Deployment()
    shown = preview.gather(service, Request("config", image="v2"))
    assert shown.after == after
    assert bool(shown.changes) is (after is None)


@pytest.mark.parametrize(
    ("answer", "after", "refused"), [({}, None, True), ({}, "app:1", False), (None, None, False)]
)
def test_only_stacks_that_copy_revisions_are_asked_for_a_copy(answer, after, refused):
    stack = StackRelease(VERSION, KEYS) if answer is None else unnumbered(answer)
    why = why_not_copied(Mock(release=stack), {"taskDefinition": "app:1"}, Mock(after=after))
    assert ("--task-definition FILE.json" in why) is refused
