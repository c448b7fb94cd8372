"""What each check of a hook says and keeps as evidence, and how long it waits."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from quorumshift.adapters.grpc_probe import GrpcProbe
from quorumshift.domain.cluster.observation import Standing
from quorumshift.domain.description.checks import OwnCheck
from quorumshift.domain.rollout.rollout import (
    HookResult,
)
from quorumshift.ports.traffic import LoadSeen, Reply
from quorumshift.usecases.checks.hook_checks import TrialLoad
from quorumshift.wiring import Wiring
from tasks.wiring import wiring
from tests.sample import DIGEST, REPOSITORY, SETTINGS
from tests.tasks.aws import MemoryAws
from tests.tasks.site import Site
from tests.usecases.service import DEPLOYMENT

pytestmark = pytest.mark.usefixtures("site")
GREEN = ["g1", "g2", "g3"]
DEADLINE = SETTINGS.policy.settle_deadline_seconds


def timed(check: Callable[[str], HookResult]) -> tuple[HookResult, float]:
    began = wiring().clock.now()
    return check(DEPLOYMENT), wiring().clock.now() - began


def green_is(aws: MemoryAws, addresses: list[str]) -> None:
    """These are the green tasks, and the test listener leads to them."""
    tasks = aws.service.tasks
    task, *_ = [tasks.pop(address) for address in GREEN]
    tasks |= {at: replace(task, arn=f"arn:{at}", address=at) for at in addresses}
    targets = [{"Target": {"Id": at}, "TargetHealth": {"State": "healthy"}} for at in addresses]
    aws.apis["elbv2"].answers["describe_target_health"] = {"TargetHealthDescriptions": targets}


def test_the_locked_votes_are_named() -> None:
    assert wiring().checks.before_install(DEPLOYMENT).reason.endswith(". Locked: b1, b2.")


def test_green_that_is_well_is_not_waited_for() -> None:
    found, took = timed(wiring().checks.after_install)
    assert (found.name, found.passed, took) == ("AfterInstall", True, 0)
    assert found.reason == "3 green tasks run, are steady and healthy, and none of them votes."
    assert found.evidence["green"] == dict.fromkeys(GREEN, "outside")


def test_green_that_votes_is_refused_at_once(aws: MemoryAws) -> None:
    aws.service.raft.admit("g1", ["b1"])
    aws.service.cluster.commit(dict.fromkeys("1234", Standing.VOTER))
    found, took = timed(wiring().checks.after_install)
    assert (found.passed, found.evidence["green"]["g1"], took) == (False, "voter", 0)


@pytest.mark.parametrize("check", ["after_install", "after_allow_test_traffic"])
def test_a_missing_task_is_waited_for_until_the_deadline(aws: MemoryAws, check: str) -> None:
    aws.service.kill("g3")
    found, took = timed(getattr(wiring().checks, check))
    assert (found.passed, took) == (False, DEADLINE)


@pytest.mark.parametrize(
    "check", ["after_install", "after_allow_test_traffic", "before_allow_traffic"]
)
@pytest.mark.parametrize("tasks", [0, 1])
def test_green_needs_at_least_one_task(aws: MemoryAws, check: str, tasks: int) -> None:
    green_is(aws, GREEN[:tasks])
    aws.service.size = tasks
    assert getattr(wiring().checks, check)(DEPLOYMENT).passed is bool(tasks)


def test_the_evidence_of_the_test_traffic_is_in_order(aws: MemoryAws, site: Site) -> None:
    green = [f"g{number}" for number in range(10, 22)]
    green_is(aws, green)
    checks, replies = wiring().checks, [f"200 from {at}" for at in green]
    turns = iter(replies * 3)
    site.get = lambda url: Reply(True, next(turns) if SETTINGS.test_url in url else "direct")
    checks = replace(checks, addresses=replace(checks.addresses, websocket_path=""))
    seen = {"green": green, "targets": green, "replies": replies}
    reason = "30 requests were answered by 12 green tasks."
    assert timed(checks.after_allow_test_traffic) == (
        HookResult("AfterAllowTestTraffic", True, reason, seen),
        0,
    )


@pytest.mark.parametrize(
    ("failed", "p99", "passed", "end"),
    [((), 500, True, "."), ((), 501, False, ""), (("GET /: 502",), 84, False, ". GET /: 502")],
)
def test_how_green_bore_the_load_is_kept(
    site: Site, failed: tuple[str, ...], p99: int, passed: bool, end: str
) -> None:
    site.bears = LoadSeen(200, failed, p99)
    checks = replace(wiring().checks, trial=TrialLoad(200, 5, 500))
    found = checks.after_allow_test_traffic(DEPLOYMENT)
    assert (found.passed, found.evidence["load"]) == (passed, {"failed": len(failed), "p99Ms": p99})
    assert found.reason.endswith(f"(allowed: 500 ms){end}")


@pytest.mark.parametrize("why", ["load", "own check", "grpc", "no direct requests"])
def test_what_only_the_listener_can_answer_is_asked_when_it_has_followed(
    aws: MemoryAws, site: Site, why: str
) -> None:
    changed: Any = {
        "load": {"trial_requests": 200},
        "own check": {"checks": (OwnCheck(name="cart", path="/cart"),)},
        "grpc": {"trial_grpc": True},
        "no direct requests": {},
    }[why]
    checks = Wiring(replace(SETTINGS, trial_listener_seconds=45, **changed), aws.client).checks
    began, waited = checks.clock.now(), []

    def get(url: str) -> Reply:
        if url.startswith(SETTINGS.test_url):
            waited.append(checks.clock.now() - began)
            return Reply(True, url)
        return Reply(why != "no direct requests", url)

    site.get = site.websocket = get
    assert replace(checks, probe=site).after_allow_test_traffic(DEPLOYMENT).passed
    assert set(waited) == {45}


def test_no_load_is_sent_unless_it_is_asked_for(site: Site) -> None:
    replace(wiring().checks, trial=TrialLoad()).after_allow_test_traffic(DEPLOYMENT)
    assert all(asked.startswith((SETTINGS.test_url, "http://g")) for asked in site.asked)


@pytest.mark.parametrize(
    ("digests", "says"),
    [
        ([DIGEST], f". Green runs {DIGEST}."),
        ([""], "g0 runs an image of unknown digest, not "),
        ([DIGEST, *(f"sha256:{digit * 64}" for digit in "3456789")], "g1 runs sha256:333"),
    ],
)
def test_users_only_get_the_image_that_was_asked_for(
    aws: MemoryAws, digests: list[str], says: str
) -> None:
    revision = aws.apis["ecs"].answers["describe_task_definition"]["taskDefinition"]
    revision["containerDefinitions"][0]["image"] = f"{REPOSITORY}:v2"
    checks = wiring().checks
    task = checks.green.running(DEPLOYMENT)[0]
    tasks = [replace(task, task=f"arn/g{at}", digest=one) for at, one in enumerate(digests)]
    green: Any = SimpleNamespace(running=lambda _: tasks)
    found = replace(checks, green=green).before_allow_traffic(DEPLOYMENT)
    assert (found.name, found.passed) == ("BeforeAllowTraffic", digests == [DIGEST])
    assert found.evidence["images"] == digests
    assert says in found.reason


def test_grpc_target_groups_are_tried_with_grpc(aws, monkeypatch):
    called = []

    def call(_, where):
        called.append(where.geturl())
        return b""

    monkeypatch.setattr(GrpcProbe, "_call", call)
    settings = replace(SETTINGS, trial_grpc=True, trial_path="/a.B/C", websocket_path="")
    assert Wiring(settings, aws.client).checks.after_allow_test_traffic(DEPLOYMENT).passed
    assert called == [f"{SETTINGS.test_url}/a.B/C"] * 9
