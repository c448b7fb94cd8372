"""What ``deploy`` shows before it asks is what the function then does."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from quorumshift.cli import preview
from quorumshift.cli.preview import why_not_copied
from quorumshift.cli.views import Order, Views
from quorumshift.config import Deployment
from quorumshift.domain.releases import VERSION, StackRelease, unnumbered
from quorumshift.domain.request.request import KEYS, Request
from tasks.wiring import wiring
from tests.sample import DEFINITION, DIGEST, REPOSITORY
from tests.tasks.test_deploy_tasks import revision_is


@pytest.mark.parametrize(
    ("answer", "after", "refused"), [({}, None, True), ({}, "app:1", False), (None, None, False)]
)
def test_only_stacks_that_copy_revisions_are_asked_for_a_copy(answer, after, refused):
    stack = StackRelease(VERSION, KEYS) if answer is None else unnumbered(answer)
    why = why_not_copied(Mock(release=stack), {"taskDefinition": "app:1"}, Mock(after=after))
    assert ("--task-definition FILE.json" in why) is refused


def gathered(monkeypatch):
    monkeypatch.setattr(Views, "order", lambda *_: Order())
    w = wiring()
    service = Mock(
        alarms=w.alarms, definitions=w.definitions, images=w.images, deployments=w.deployments
    )
    service.configuration.deployment = Deployment()
    service.executions.newest.return_value = iter(())
    service.views = Views(service)
    return preview.gather(service, Request("config", image="v2"))


@pytest.mark.parametrize(("status", "after"), [("ACTIVE", f"{DEFINITION}11"), ("INACTIVE", None)])
def test_the_image_that_serves_gets_a_new_revision_only_if_its_own_was_deregistered(
    world, monkeypatch, status, after
):
    revision_is(world, {"name": "app", "image": f"{REPOSITORY}@{DIGEST}"}, status=status)
    shown = gathered(monkeypatch)
    assert (shown.after, bool(shown.changes)) == (after, after is None)


def test_a_revision_whose_nodes_would_vote_by_themselves_is_refused_beforehand(world, monkeypatch):
    world.configure(raft_waits_with="JOIN=off")
    (refusal,) = gathered(monkeypatch).refusals
    assert "JOIN=off" in refusal
