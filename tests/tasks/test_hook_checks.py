"""Tests what each lifecycle hook checks, what it logs as evidence, and how long it waits.

``world`` simulates AWS and a cluster with three blue voters, and ``probe`` fakes the hooks' HTTP
requests (see ``conftest.py``).

``BLUE_1`` leads. The tasks serve ``/health`` and the WebSocket path ``/ws`` on port 8080. Green
runs revision 12, and the tag ``v2`` points to ``DIGEST``.
"""

import pytest

from quorumshift.adapters import grpc
from quorumshift.adapters.http import split_url
from quorumshift.config.checks import OwnCheck
from quorumshift.ports.traffic import LoadProbeResult, Reply, StatusProbeResult
from tests.crash.scripted import BLUE_1, BLUE_2, BLUE_3, GREEN, GREEN_1, GREEN_2, GREEN_3, IMAGE
from tests.sample import DEFINITION, DIGEST, REPOSITORY, SETTINGS
from tests.tasks.conftest import BOTH_ENGINES

TEST_TRAFFIC_HOOK = "AfterAllowTestTraffic"
TEST_LISTENER = SETTINGS.test_url


def time_hook(world):
    """Invoke the hook, and return its status and how many seconds it took."""
    began = world.now
    return world.invoke_hook(), world.now - began


def list_green_urls(*paths):
    return [f"http://{task}:8080{path}" for task in GREEN for path in paths]


def test_before_install_locks_a_quorum(world):
    world.deploy(until_hook="BeforeInstall")
    assert world.invoke_hook() == "Succeeded"
    assert world.locked == {BLUE_1, BLUE_2}
    evidence = world.evidence[0]["evidence"]
    assert evidence["leader"] == BLUE_1
    assert evidence["locked"] == [BLUE_1, BLUE_2]


@pytest.mark.parametrize("hook", ["BeforeInstall", "BeforeAllowTraffic"])
def test_an_unreachable_voter_fails_the_hook(world, hook):
    world.deploy(until_hook=hook)
    world.make_unresponsive(BLUE_3)
    assert world.invoke_hook() == "Failed"
    assert world.locked == set()
    assert BLUE_3 in world.evidence[0]["reason"]


def test_after_install_checks_the_health_of_every_green_task_without_waiting(world, probe):
    """``outside`` means that a task hasn't joined the Raft cluster yet."""
    world.deploy(until_hook="AfterInstall")
    assert time_hook(world) == ("Succeeded", 0)
    assert probe.requests == list_green_urls("/health")
    assert world.evidence[0]["evidence"]["green"] == dict.fromkeys(GREEN, "outside")


def test_green_nodes_that_vote_too_early_fail_the_hook_at_once_and_the_quorum_survives(world):
    """CodeDeploy then tries to stop green, which would leave only three of six voters."""
    world.deploy(until_hook="BeforeInstall")
    world.invoke_hook()
    world.advance_to_hook("AfterInstall")
    world.add_members(*GREEN, votes=True)
    assert time_hook(world) == ("Failed", 0)
    assert world.evidence[-1]["evidence"]["green"][GREEN_1] == "voter"
    world.sleep(60)
    assert len(world.voters) == 6
    assert world.cluster.has_quorum() is True


@pytest.mark.parametrize("hook", ["AfterInstall", TEST_TRAFFIC_HOOK])
def test_a_hook_waits_for_an_unhealthy_green_task_and_fails_at_the_deadline(world, hook):
    world.deploy(until_hook=hook)
    world.task(GREEN_3).healthy = False
    assert time_hook(world) == ("Failed", SETTINGS.policy.settle_deadline_seconds)


@pytest.mark.parametrize("hook", ["AfterInstall", TEST_TRAFFIC_HOOK, "BeforeAllowTraffic"])
@pytest.mark.parametrize(("tasks", "hook_status"), [(0, "Failed"), (1, "Succeeded")])
def test_a_hook_fails_unless_green_has_at_least_one_task(world, hook, tasks, hook_status):
    world.deploy(until_hook=hook)
    world.service.desired = world.deployment.green.wanted = tasks
    world.service.sweep()
    assert world.invoke_hook() == hook_status


@pytest.mark.parametrize(
    ("hook", "url"),
    [
        ("AfterInstall", f"http://{GREEN_2}:8080/health"),
        (
            TEST_TRAFFIC_HOOK,
            f"http://{GREEN_1}:8080/health",
        ),  # while the listener still leads to blue
        (TEST_TRAFFIC_HOOK, f"http://{GREEN_3}:8080/ws"),
        (TEST_TRAFFIC_HOOK, f"{TEST_LISTENER}/ws"),
    ],
)
def test_a_failed_request_fails_the_hook_and_its_url_is_logged(world, probe, hook, url):
    world.deploy(until_hook=hook)
    probe.failing_url = url
    assert world.invoke_hook() == "Failed"
    assert url in world.evidence[0]["reason"]


def test_a_test_listener_that_leads_to_blue_fails_the_hook(world):
    world.deploy(until_hook=TEST_TRAFFIC_HOOK)
    world.service.test = {"blue": 100}
    assert world.invoke_hook() == "Failed"
    assert BLUE_1 in world.evidence[0]["reason"]


@pytest.mark.parametrize(
    ("path", "expected_urls"),
    [
        pytest.param(
            "/health",
            [
                *list_green_urls("/health", "/ws"),
                *[f"{TEST_LISTENER}/health"] * 9,
                f"{TEST_LISTENER}/ws",
            ],
            id="HTTP and WebSocket",
        ),
        pytest.param(
            "", [*list_green_urls("/ws"), *[f"{TEST_LISTENER}/ws"] * 9], id="WebSocket only"
        ),
    ],
)
def test_test_traffic_goes_to_each_green_task_and_through_the_listener(
    world, probe, path, expected_urls
):
    """The listener gets nine requests. Without an HTTP path, they use the WebSocket path."""
    world.configure(trial_path=path)
    world.deploy(until_hook=TEST_TRAFFIC_HOOK)
    assert time_hook(world) == ("Succeeded", 0)
    assert probe.requests == expected_urls
    assert probe.host == SETTINGS.host
    evidence = world.evidence[0]["evidence"]
    assert evidence["green"] == evidence["targets"] == [*GREEN]


@pytest.mark.parametrize(
    ("errors", "p99_ms", "hook_status"),
    [
        pytest.param((), 500, "Succeeded", id="at the limit"),
        pytest.param((), 501, "Failed", id="too slow"),
        pytest.param(("502",), 84, "Failed", id="one error"),
    ],
)
def test_the_load_test_fails_the_hook_on_any_error_or_a_p99_above_the_limit(
    world, probe, errors, p99_ms, hook_status
):
    world.configure(trial_requests=200, trial_seconds=5, trial_p99_ms=500)
    world.deploy(until_hook=TEST_TRAFFIC_HOOK)
    probe.load_result = LoadProbeResult(200, errors, p99_ms)
    assert world.invoke_hook() == hook_status
    assert probe.requests[-1] == f"200 in 5 s: {TEST_LISTENER}/health"
    assert world.evidence[0]["evidence"]["load"] == {"failed": len(errors), "p99Ms": p99_ms}


@pytest.mark.parametrize(
    "settings",
    [{"trial_requests": 200}, {"checks": (OwnCheck("cart", path="/cart"),)}, {}],
    ids=["load test", "custom check", "tasks not directly reachable"],
)
@BOTH_ENGINES
def test_checks_that_depend_on_the_test_listener_wait_until_it_reaches_green(
    world, probe, settings
):
    """The listener switches after 100 seconds, and green fails every request through it."""
    world.configure(**settings)
    world.deploy(until_hook=TEST_TRAFFIC_HOOK)
    switch_time, green_requests = world.now + 100, []

    def get(url):
        if not url.startswith(TEST_LISTENER):  # without settings, the tasks reject direct requests
            return Reply(bool(settings), url)
        if world.now >= switch_time:
            green_requests.append(url)
        return Reply(world.now < switch_time, url)

    probe.get = probe.websocket = get
    count_green_requests(world, green_requests)
    assert world.invoke_hook().upper() == "FAILED"
    assert "test requests failed" in world.evidence[-1]["reason"]


def count_green_requests(world, requests):
    """Make CloudWatch report the length of ``requests``, and only for green's target group."""
    report_one = world.aws.operations["cloudwatch"]["get_metric_data"]

    def count(MetricDataQueries, **_):
        green = [query for query in MetricDataQueries if "targetgroup/green/" in str(query)]
        return report_one(green if requests else [])

    world.answer("cloudwatch.get_metric_data", count)


def test_the_hook_fails_if_no_request_ever_reaches_green(world, probe):
    world.configure(trial_requests=200)
    world.deploy(until_hook=TEST_TRAFFIC_HOOK)
    count_green_requests(world, [])
    assert time_hook(world) == ("Failed", 480)
    assert "may still forward to the old tasks" in world.evidence[0]["reason"]


def test_an_urgent_rollback_waits_a_fixed_time_for_the_listener_and_needs_no_metric(world, probe):
    world.configure(trial_requests=200, trial_listener_seconds=45)
    world.deploy(until_hook=TEST_TRAFFIC_HOOK)
    world.ignore_all_alarms()
    count_green_requests(world, [])
    assert time_hook(world) == ("Succeeded", 45)


def test_a_grpc_service_is_checked_with_grpc_calls_through_the_test_listener(world, monkeypatch):
    """One call shows that the listener reaches green, and then the hook makes nine more."""
    calls = []

    def record_target(*arguments):
        calls.append(arguments[:3])
        return ()

    monkeypatch.setattr(grpc, "stream", record_target)
    world.configure(trial_grpc=True, trial_path="/a.B/C", websocket_path="")
    world.deploy(until_hook=TEST_TRAFFIC_HOOK)
    assert world.invoke_hook() == "Succeeded"
    assert calls == [split_url(f"{TEST_LISTENER}/a.B/C")] * 10


@pytest.mark.parametrize(
    "digest", [DIGEST, f"sha256:{'4' * 64}", ""], ids=["requested", "different", "unknown"]
)
def test_traffic_is_allowed_only_if_green_runs_the_requested_image_digest(world, digest):
    world.deploy(until_hook="BeforeAllowTraffic")
    world.aws.source.revisions[f"{DEFINITION}12"] = f"{REPOSITORY}:v2"
    world.aws.source.digest = lambda revision: digest
    assert world.invoke_hook() == ("Succeeded" if digest == DIGEST else "Failed")
    assert world.evidence[0]["evidence"]["images"] == [digest]


def test_traffic_is_not_allowed_if_green_runs_the_wrong_revision(world):
    """The deployment is for revision 12."""
    world.deploy(until_hook="BeforeAllowTraffic")
    world.deployment.green.revision = f"{DEFINITION}11"
    assert world.invoke_hook() == "Failed"


@pytest.mark.parametrize(
    ("allow_degraded", "is_full", "failing_url", "hook_status"),
    [
        pytest.param(True, True, "/health", "Succeeded", id="full, and every task fails"),
        pytest.param(True, True, f"{GREEN_1}:8080/health", "Failed", id="only green fails"),
        pytest.param(True, True, TEST_LISTENER, "Failed", id="only the listener fails"),
        pytest.param(True, False, "/health", "Failed", id="not full"),
        pytest.param(False, True, "/health", "Failed", id="without the option"),
    ],
)
def test_test_requests_are_skipped_only_if_a_full_database_explains_their_failure(
    world, probe, allow_degraded, is_full, failing_url, hook_status
):
    world.deploy(until_hook=TEST_TRAFFIC_HOOK, image=IMAGE, allowDegraded=allow_degraded)
    world.cluster.at(BLUE_1).full = is_full
    probe.failing_url = failing_url
    assert world.invoke_hook() == hook_status
    used_listener = any(url.startswith(TEST_LISTENER) for url in probe.requests)
    assert not (used_listener and hook_status == "Succeeded")


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (404, "Once green leads, GET / must not return a 5xx."),
        (500, f"the old leader fails that too (GET http://{BLUE_1}:8080/: 500)"),
    ],
)
def test_the_result_names_the_paths_that_test_a_teams_own_server(world, probe, status, expected):
    world.configure(dialect="http")
    world.deploy(until_hook=TEST_TRAFFIC_HOOK)
    probe.status = lambda url, _: StatusProbeResult(status, f"GET {url}: {status}")
    assert world.invoke_hook() == "Succeeded"
    assert "9 requests for /health" in world.evidence[0]["reason"]
    assert expected in world.evidence[0]["reason"]


def test_a_grpc_server_of_the_team_gets_no_request_for_the_root(world, monkeypatch):
    monkeypatch.setattr(grpc, "stream", lambda *_: ())
    world.configure(dialect="http", trial_grpc=True, trial_path="/health", websocket_path="")
    world.deploy(until_hook=TEST_TRAFFIC_HOOK)
    assert world.invoke_hook() == "Succeeded"
    assert "GET /" not in world.evidence[0]["reason"]
