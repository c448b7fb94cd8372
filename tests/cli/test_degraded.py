"""``--allow-degraded`` in the preview, and where the option isn't supported."""

from unittest.mock import Mock

import pytest

from quorumshift.cli import preview
from quorumshift.cli.views import Views
from quorumshift.config import Deployment
from quorumshift.domain.releases import StackRelease
from quorumshift.domain.request.request import KEYS, Request
from tasks.wiring import wiring
from tests.crash.scripted import BLUE_2, BLUE_3
from tests.engines.rolling.terminal import terminal


def gather(**options):
    wired = wiring()
    shared = ("alarms", "definitions", "images", "deployments", "find_blue_alarms")
    shared += ("dialect", "policy", "routing_check")
    service = Mock(engine=wired.engine, **{name: getattr(wired, name) for name in shared})
    raft = Mock(policy=wired.policy, dialect="etcd", without=())
    service.configuration = Mock(deployment=Deployment(), checks=(), raft=raft)
    service.executions.newest.return_value = iter(())
    service.executions.latest.return_value = None
    service.observe.observe = wired.handover.observe
    service.views = Views(service)
    return preview.build_preview(service, Request("config", image="v2", **options))


def test_the_preview_names_the_override_and_then_accepts_it(world):
    world.make_unresponsive(BLUE_2)
    assert "--allow-degraded" in gather().refusals[0]
    assert gather(allow_degraded=True).refusals == ()


def test_the_preview_neither_accepts_nor_names_the_override_without_a_quorum(world):
    world.make_unresponsive(BLUE_2, BLUE_3)
    shown = gather(allow_degraded=True)
    text = " ".join((*shown.refusals, *shown.notes))
    assert "not confirmed by a quorum" in text
    assert "degraded" not in text


@pytest.mark.parametrize(("group", "refused"), [("blue", False), ("green", True)])
def test_the_preview_ignores_only_the_old_target_groups_alarm(world, group, refused):
    world.aws.alarm_groups = {"hosts": group}
    world.aws.alarms.add("hosts")
    assert bool(gather(allow_degraded=True).refusals) is refused


def test_older_stacks_must_be_upgraded_first():
    service = Mock(release=StackRelease("0.6.0", tuple(set(KEYS) - {"allowDegraded"})))
    service.configuration.deployment = Deployment()
    _, refusal = preview.adapt_request_to_stacks(service, {"allowDegraded": True})
    assert "0.6.0, which does not support allowDegraded" in refusal


@pytest.mark.extended
def test_the_cli_refuses_the_override_for_a_rolling_deployment(tmp_path):
    with terminal("static", tmp_path) as at:
        assert "only to blue/green" in at.run(2, "deploy --yes --allow-degraded")
