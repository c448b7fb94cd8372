"""Tests ``--allow-degraded`` in the deployment preview, and with a guard.

The ``world`` fixture is a simulated service with three blue voters.
"""

from functools import partial
from unittest.mock import Mock

import pytest

from quorumshift.cli import preview
from quorumshift.config import Deployment
from quorumshift.domain.request.request import Request
from quorumshift.report.read.live_service import LiveService
from tasks.wiring import wiring
from tests.crash.aws import ALARM
from tests.crash.scripted import BLUE, BLUE_1, BLUE_2, BLUE_3


def build_preview(**options):
    """Preview a deployment of image v2, with these request options."""
    wired = wiring()
    shared = ("alarms", "definitions", "images", "deployments", "job")
    shared += ("dialect", "policy", "upgrades_to_refuse", "server_kind")
    wires = Mock(engine=wired.engine, **{name: getattr(wired, name) for name in shared})
    wires.blue_green.traffic_plan().termination_minutes.return_value = 5
    wires.blue_green.all_at_once = "all at once"
    wires.executions.newest.return_value = iter(())
    wires.executions.latest.return_value = None
    service = Mock(wiring=wires)
    service.configuration = Mock(deployment=Deployment(), checks=(), leader_watch_seconds=0)
    service.look = partial(wired.handover.observe, None)
    service.verdict = partial(LiveService.verdict, service)
    service.find_hold.return_value = None
    return preview.build_preview(service, Request("config", image="v2", **options))


def test_with_a_voter_down_the_preview_suggests_and_accepts_allow_degraded(world):
    world.make_unresponsive(BLUE_2)
    assert "--allow-degraded" in build_preview().refusals[0]
    assert build_preview(allow_degraded=True).refusals == ()


def test_without_a_quorum_the_preview_neither_accepts_nor_suggests_allow_degraded(world):
    world.make_unresponsive(BLUE_2, BLUE_3)
    shown = build_preview(allow_degraded=True)
    text = " ".join((*shown.refusals, *shown.notes))
    assert "not confirmed by a quorum" in text
    assert "degraded" not in text


def test_without_any_task_the_preview_suggests_and_accepts_allow_degraded(world):
    world.lose(*BLUE)
    assert "--allow-degraded" in build_preview().refusals[0]
    world.aws.alarms.add(ALARM)  # the alarm fires
    shown = build_preview(allow_degraded=True, approval=("before-handover",))
    assert shown.refusals == ()
    assert "`quorumshift recover`" in shown.warnings[-1]
    assert shown.approve == ("before-traffic",)
    assert shown.config == "all at once"


def test_if_every_task_is_ready_but_silent_the_preview_does_not_suggest_another_revision(world):
    world.make_unresponsive(*BLUE)
    shown = build_preview()
    assert "--allow-degraded" not in " ".join((*shown.refusals, *shown.notes))


def test_with_a_full_database_the_preview_suggests_and_accepts_allow_degraded(world):
    world.cluster.at(BLUE_1).full = True
    assert "--allow-degraded" in build_preview().refusals[0]
    shown = build_preview(allow_degraded=True)
    assert shown.refusals == ()
    assert "disarm" in shown.warnings[-1]


@pytest.mark.parametrize(("group", "refused"), [("blue", False), ("green", True)])
def test_allow_degraded_ignores_a_firing_alarm_only_on_the_blue_target_group(world, group, refused):
    world.aws.alarm_groups = {"hosts": group}
    world.aws.alarms.add("hosts")  # the alarm fires
    assert bool(build_preview(allow_degraded=True).refusals) is refused
