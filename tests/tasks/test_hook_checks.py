"""What each hook checks, what it keeps as evidence, and how long it waits."""

from __future__ import annotations

import pytest

from quorumshift.adapters import grpc
from quorumshift.adapters.http import split_url
from quorumshift.config.checks import OwnCheck
from quorumshift.ports.traffic import LoadSeen, Reply
from tests.crash.scripted import B1, B2, B3, G1, G2, G3, GREEN
from tests.sample import DEFINITION, DIGEST, REPOSITORY, SETTINGS

TRIAL = "AfterAllowTestTraffic"
LISTENER = SETTINGS.test_url


def timed(world):
    """The answer, and how many seconds it took."""
    began = world.hub.now
    return world.hook(), world.hub.now - began


def of_each_green(*paths):
    return [f"http://{task}:8080{path}" for task in GREEN for path in paths]


def test_before_install_locks_a_quorum(world):
    world.deploy("BeforeInstall")
    assert world.hook() == "Succeeded"
    assert world.locked == {B1, B2}
    evidence = world.evidence[0]["evidence"]
    assert evidence["leader"] == B1
    assert evidence["locked"] == [B1, B2]


@pytest.mark.parametrize("hook", ["BeforeInstall", "BeforeAllowTraffic"])
def test_an_unreachable_voter_fails_the_hook(world, hook):
    world.deploy(hook)
    world.silence(B3)
    assert world.hook() == "Failed"
    assert world.locked == set()
    assert B3 in world.evidence[0]["reason"]


def test_after_install_asks_every_green_task(world, site):
    world.deploy("AfterInstall")
    assert timed(world) == ("Succeeded", 0)
    assert site.asked == of_each_green("/health")
    assert world.evidence[0]["evidence"]["green"] == dict.fromkeys(GREEN, "outside")


def test_green_that_votes_by_itself_is_refused_at_once_and_a_quorum_outlives_it(world):
    """After the failure CodeDeploy stops green, and three of six voters are no quorum."""
    world.deploy("BeforeInstall")
    world.hook()
    world.reach("AfterInstall")
    world.admit(*GREEN, votes=True)
    assert timed(world) == ("Failed", 0)
    assert world.evidence[-1]["evidence"]["green"][G1] == "voter"
    world.sleep(60)
    assert len(world.voters) == 6
    assert world.cluster.has_quorum() is True


@pytest.mark.parametrize("hook", ["AfterInstall", TRIAL])
def test_an_unhealthy_task_is_waited_for_until_the_deadline(world, hook):
    world.deploy(hook)
    world.task(G3).healthy = False
    assert timed(world) == ("Failed", SETTINGS.policy.settle_deadline_seconds)


@pytest.mark.parametrize("hook", ["AfterInstall", TRIAL, "BeforeAllowTraffic"])
@pytest.mark.parametrize(("tasks", "answer"), [(0, "Failed"), (1, "Succeeded")])
def test_green_needs_at_least_one_task(world, hook, tasks, answer):
    world.deploy(hook)
    world.service.desired = world.deployment.green.wanted = tasks
    world.service.sweep()
    assert world.hook() == answer


@pytest.mark.parametrize(
    ("hook", "broken"),
    [
        ("AfterInstall", f"http://{G2}:8080/health"),
        (TRIAL, f"http://{G1}:8080/health"),  # while the listener still leads to blue
        (TRIAL, f"http://{G3}:8080/ws"),
        (TRIAL, f"{LISTENER}/ws"),
    ],
)
def test_a_request_that_fails_is_named(world, site, hook, broken):
    world.deploy(hook)
    site.broken = broken
    assert world.hook() == "Failed"
    assert broken in world.evidence[0]["reason"]


def test_a_test_listener_that_leads_to_blue_fails_the_hook(world):
    world.deploy(TRIAL)
    world.service.test = {"blue": 100}
    assert world.hook() == "Failed"
    assert B1 in world.evidence[0]["reason"]


@pytest.mark.parametrize(
    ("path", "asked"),
    [
        (
            "/health",
            [*of_each_green("/health", "/ws"), *[f"{LISTENER}/health"] * 9, f"{LISTENER}/ws"],
        ),
        ("", [*of_each_green("/ws"), *[f"{LISTENER}/ws"] * 9]),
    ],
)
def test_test_traffic_goes_to_each_green_task_and_through_the_listener(world, site, path, asked):
    world.configure(trial_path=path)
    world.deploy(TRIAL)
    assert timed(world) == ("Succeeded", 0)
    assert site.asked == asked
    assert site.host == SETTINGS.host
    evidence = world.evidence[0]["evidence"]
    assert evidence["green"] == evidence["targets"] == [*GREEN]


@pytest.mark.parametrize(
    ("failed", "p99", "answer"),
    [((), 500, "Succeeded"), ((), 501, "Failed"), (("502",), 84, "Failed")],
)
def test_green_must_bear_the_configured_load(world, site, failed, p99, answer):
    world.configure(trial_requests=200, trial_seconds=5, trial_p99_ms=500)
    world.deploy(TRIAL)
    site.bears = LoadSeen(200, failed, p99)
    assert world.hook() == answer
    assert site.asked[-1] == f"200 in 5 s: {LISTENER}/health"
    assert world.evidence[0]["evidence"]["load"] == {"failed": len(failed), "p99Ms": p99}


@pytest.mark.parametrize(
    "settings", [{"trial_requests": 200}, {"checks": (OwnCheck("cart", path="/cart"),)}, {}]
)
def test_what_only_the_listener_can_answer_waits_until_it_has_followed(world, site, settings):
    """Without settings: the tasks cannot be reached directly."""
    world.configure(trial_listener_seconds=45, **settings)
    world.deploy(TRIAL)
    began, waited = world.hub.now, set()

    def get(url):
        if url.startswith(LISTENER):
            waited.add(round(world.hub.now - began))
        return Reply(bool(settings) or url.startswith(LISTENER), url)

    site.get = site.websocket = get
    assert world.hook() == "Succeeded"
    assert waited == {45}


def test_grpc_target_groups_are_tried_with_grpc_through_the_listener(world, monkeypatch):
    called = []
    monkeypatch.setattr(grpc, "stream", lambda *to: called.append(to[:3]) or ())
    world.configure(
        trial_grpc=True, trial_path="/a.B/C", websocket_path="", trial_listener_seconds=45
    )
    world.deploy(TRIAL)
    assert timed(world) == ("Succeeded", 45)
    assert called == [split_url(f"{LISTENER}/a.B/C")] * 9


@pytest.mark.parametrize("digest", [DIGEST, f"sha256:{'4' * 64}", ""])
def test_users_only_get_the_image_that_was_asked_for(world, digest):
    world.deploy("BeforeAllowTraffic")
    world.aws.source.revisions[f"{DEFINITION}12"] = f"{REPOSITORY}:v2"
    world.aws.source.digest = lambda revision: digest
    assert world.hook() == ("Succeeded" if digest == DIGEST else "Failed")
    assert world.evidence[0]["evidence"]["images"] == [digest]


def test_users_only_get_the_revision_that_was_asked_for(world):
    world.deploy("BeforeAllowTraffic")
    world.deployment.green.revision = f"{DEFINITION}11"
    assert world.hook() == "Failed"
