"""Whole deployments in the crash matrix's world, on paths that its faults do not take, or whose
end its judges leave open."""

from __future__ import annotations

import sys
from types import SimpleNamespace

import pytest

from quorumshift.cli.commands.undo import _request as rollback_request
from quorumshift.cli.main import parser
from quorumshift.cli.views import Views
from quorumshift.config import load
from quorumshift.domain.deployment.budgets import MOST_FAILED
from quorumshift.domain.errors import ClusterUnsettled, SnapshotFailed, Transient
from quorumshift.function_specs import SPECS
from quorumshift_rehearsal.samples import ETCD
from tasks.wiring import wiring
from tests.adapters.aws.api import refusal
from tests.crash.functions import FunctionError, handler
from tests.crash.scripted import DENIED, DEPLOYMENT, IMAGE, Dead, deployed
from tests.crash.source import SOURCE
from tests.crash.world import FIRST
from tests.sample import DEFINITION, DIGEST, REPOSITORY
from tests.workflows.interpreter import through_json

DEPLOYED, STOPPED = ("Deployed", ""), ("RolledBack", "StoppedByRequest")
STOP = "stop:deployment@40"


def at(function, act):
    """Do something just before the first invocation of a function."""
    return lambda world, name, times: act(world) if (name, times) == (function, 1) else None


def failing(times, error, *functions):
    """The first invocations of these functions fail."""

    def before(world, name, count):
        if name in functions and count <= times:
            raise error

    return before


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
@pytest.mark.parametrize(
    ("faults", "end", "serves", "messages"), [("", DEPLOYED, 12, 2), (STOP, STOPPED, 11, 3)]
)
def test_each_message_names_the_deployment_and_the_last_one_who_serves(
    engine, faults, end, serves, messages
):
    world = deployed(faults, request={"image": IMAGE, "initiator": "ada"}, engine=engine)
    assert world.end == end
    assert len(world.messages) == messages
    assert all(DEPLOYMENT in text and " ada" in text for text in world.messages)
    outcome = world.first.data["outcome"]
    assert outcome["cluster"]["decision"] == "proceed"
    assert outcome["checks"][0]["name"] == "BeforeInstall"
    assert f"sample:{serves}" in outcome["serving"]
    assert outcome["serving"] in outcome["message"] == world.messages[-1]


def newer(value):
    """With a further field in each record. ``warnings`` is no record: its keys are sentences."""
    if isinstance(value, dict):
        fields = {key: one if key == "warnings" else newer(one) for key, one in value.items()}
        return fields | {"ofALaterRelease": [{"deep": None}]}
    return [*map(newer, value)] if isinstance(value, list) else value


@pytest.mark.parametrize(("faults", "end"), [("", DEPLOYED), ("stop:deployment@66", STOPPED)])
def test_each_state_reads_what_a_later_release_has_written_before_it(monkeypatch, faults, end):
    def later(function):
        return lambda event, context: newer(through_json(handler(function)(event, context)))

    monkeypatch.setattr("tests.crash.scripted.handler", later)
    assert deployed(faults).end == end


@pytest.mark.parametrize("given", [[], "deploy", None, {"imgae": "v2"}, 7])
def test_an_invalid_request_touches_nothing(given):
    world = deployed(request=given)
    assert world.end == ("Failed", "InvalidRequest")
    assert world.engine.all == {}
    assert world.first.data["outcome"]["touched"] is False


def test_when_even_the_last_state_fails_the_first_failure_is_the_cause():
    before = failing(sys.maxsize, MemoryError(), "NotifyFailed")
    world = deployed("", before, request={"imgae": "v2"}, fails=("told one",))
    assert world.end == ("FailedUnheard", "InvalidRequest")
    assert "imgae" in world.cause


def another_begins(world):
    world.engine.create("by hand", f"{DEFINITION}11", ignores_alarms=False)


def just_before_ours(world):
    limit = refusal("DeploymentLimitExceededException")
    world.answer("codedeploy.create_deployment", lambda **_: another_begins(world) or limit)


@pytest.mark.parametrize(
    ("busy", "end"), [("skip", ("Skipped", "")), ("fail", ("Failed", "DeploymentActive"))]
)
@pytest.mark.parametrize(
    ("state", "act"),
    [
        *(
            (state, another_begins)
            for state in ("ValidateRequest", "VerifyRaft", "CreateDeployment")
        ),
        ("CreateDeployment", just_before_ours),
    ],
)
def test_a_deployment_that_starts_at_the_same_time_goes_on(state, act, busy, end):
    world = deployed("", at(state, act), request={"whenBusy": busy})
    assert world.end == end
    assert len(world.messages) == int(busy == "fail")
    assert [one.status for one in world.engine.all.values()] == ["Succeeded"]


@pytest.mark.parametrize(
    ("faults", "settings", "end"),
    [
        ("freeze@0+100", {}, ("Failed", "ClusterUnsafe")),
        ("alarm@40+10", {}, ("RolledBack", "AlarmRang")),
        ("", {"deadline_minutes": 1}, ("RolledBack", "DeadlinePassed")),
        ("misled@110+3000", {}, ("Failed", "TrafficAstray")),
        (f"{STOP} misled@50+3000", {}, ("Failed", "TrafficAstray")),
        (f"{STOP} freeze@50+3000", {}, ("Failed", "ClusterUnsafe")),
    ],
)
def test_the_error_says_what_ended_it(faults, settings, end):
    assert deployed(faults, **settings).end == end


def test_a_poll_that_is_denied_stops_the_deployment():
    world = deployed(
        "", at("PollDeployment", lambda w: w.answer("cloudwatch.describe_alarms", DENIED))
    )
    assert world.end == ("RolledBack", "ClientError")
    assert "AccessDenied" in world.cause


def test_a_message_that_cannot_be_sent_changes_nothing():
    gone = refusal("NotFoundException", status=404)
    world = deployed(
        "", at("NotifyStarted", lambda w: w.answer("sns.publish", gone)), fails=("told one",)
    )
    assert world.end == DEPLOYED
    assert world.first.data["unheard"]["Error"] == "ClientError"


UNSETTLED, OUTAGE = ClusterUnsettled("an election runs"), Transient("no reply")
INACTIVE = FunctionError("Lambda.CodeArtifactUserPendingException", "being restored")
IN_THE_VPC = [
    spec.name for spec in SPECS if spec.reaches_nodes and spec.name.startswith(("Verify", "Poll"))
]


@pytest.mark.parametrize(
    ("faults", "before", "end"),
    [
        ("", failing(1, UNSETTLED, "VerifyRaft"), ("Failed", "ClusterUnsettled")),
        ("", failing(15, UNSETTLED, "VerifyOutcome"), DEPLOYED),
        ("", failing(1000, UNSETTLED, "VerifyOutcome"), ("Failed", "ClusterUnsettled")),
        (STOP, failing(15, UNSETTLED, "VerifyRollback"), STOPPED),
        (STOP, failing(1000, UNSETTLED, "VerifyRollback"), ("Failed", "ClusterUnsettled")),
        (STOP, failing(100, OUTAGE, "StopDeployment", "VerifyRollback"), STOPPED),
        ("stop:deployment@0.1", failing(10, INACTIVE, *IN_THE_VPC), DEPLOYED),
    ],
)
def test_a_state_is_retried_as_long_as_it_is_worth(faults, before, end):
    assert deployed(faults, before).end == end


def held(world):
    """Green never becomes healthy."""
    vars(world.service)["_is_healthy"] = lambda task: None


def test_a_cluster_that_stays_unhealthy_stops_the_deployment():
    world = deployed("freeze@20+70#2", at("BeforeInstall", held))
    assert world.end == ("RolledBack", "ClusterInDanger")


@pytest.mark.parametrize("how", ["dead", "unanswered"])
def test_failed_polls_count_towards_the_deadline(how):
    def before(world, function, times):
        held(world)
        if function == "PollDeployment" and how == "dead" and times % 4:
            raise Dead("exit status 137")

    faults = "outage:codedeploy@60+900" if how == "unanswered" else ""
    world = deployed(faults, before, deadline_minutes=10)
    assert world.end == ("RolledBack", "DeadlinePassed")
    assert world.first.states.count("PollDeployment") == 20
    assert ("AWS" in world.cause) is (how == "unanswered")


@pytest.mark.parametrize(
    ("dead", "end", "cause"),
    [(20, "RolledBack", "PollDeployment"), (MOST_FAILED, "Failed", "PollRollback")],
)
def test_each_loop_gives_up_a_function_that_never_runs_by_its_own_count(dead, end, cause):
    def before(world, function, times):
        held(world)
        if function == "PollDeployment" or (function == "PollRollback" and times <= dead):
            raise Dead(function)

    world = deployed("", before, poll_seconds=10)
    assert world.end == (end, "Runtime.ExitError")
    assert cause in world.cause
    polls = [world.first.states.count(state) for state in ("PollDeployment", "PollRollback")]
    assert polls == [MOST_FAILED, min(dead + 1, MOST_FAILED)]


def test_a_commit_is_built_and_its_image_deployed():
    world = deployed(request={"source": SOURCE})
    assert world.end == DEPLOYED
    assert world.first.states.count("PollBuild") > 1
    built = world.first.data["build"]["image"]
    assert (
        world.aws.source.revisions[world.service.primary.revision]
        == built
        != f"{REPOSITORY}@{DIGEST}"
    )


FAILED_PHASE = {"phaseType": "BUILD", "phaseStatus": "FAILED", "contexts": [{"message": "exit 2"}]}
LOG = {"streamName": "1", "deepLink": "https://log"}


@pytest.mark.parametrize(
    ("build", "named"),
    [
        (
            {"buildStatus": "FAILED", "phases": [FAILED_PHASE], "logs": LOG},
            ["exit 2", "https://log"],
        ),
        ({"buildStatus": "IN_PROGRESS"}, ["60 minutes"]),
        ({"resolvedSourceVersion": "f" * 40}, ["fffffff", "0a1b2c3"]),
    ],
)
def test_a_build_that_fails_hangs_or_has_another_commit_is_not_deployed(build, named):
    def spoil(world):
        describe = world.aws.source._told
        vars(world.aws.source)["_told"] = lambda id: describe(id) | build

    fails = ("build",) if "phases" in build else ()  # to the judge it still runs
    world = deployed("", at("PollBuild", spoil), request={"source": SOURCE}, fails=fails)
    assert world.end == ("Failed", "BuildFailed")
    assert world.engine.all == {}
    assert all(part in world.cause for part in named)


def test_the_snapshot_is_saved_first_and_named_in_the_message():
    saved = SimpleNamespace(save=lambda name, *_: (f"s3://kept/{name}", 7))
    world = deployed(
        "", at("SaveSnapshot", lambda _: vars(wiring()).update(snapshots=saved)), snapshots="kept"
    )
    assert world.end == DEPLOYED
    assert "s3://kept/2027-01-15/one.db" in world.messages[0]


@pytest.mark.parametrize("error", [SnapshotFailed, Transient])
def test_a_snapshot_that_fails_blocks_a_deployment_but_need_not_block_a_rollback(error):
    def run(request):
        before = failing(sys.maxsize, error("S3 refused it"), "SaveSnapshot")
        return deployed(
            "", before, request={key: one for key, one in request.items() if one}, snapshots="kept"
        )

    def rollback(*more):
        options = parser("rollback").parse_args(["rollback", "--to", "sample:11", *more])
        alarms, settings = SimpleNamespace(describe=list), SimpleNamespace(services=())
        service = SimpleNamespace(alarms=alarms, settings=settings, views=Views(None))
        service.configuration = load(ETCD.configuration)
        return run(rollback_request(options, service, None))

    world = run({})
    assert world.end == ("Failed", error.__name__)
    assert world.engine.all == {}
    assert "--no-snapshot" not in world.cause
    assert "--no-snapshot" in rollback().cause
    assert rollback("--no-snapshot").end == DEPLOYED


def ends(world):
    return {
        one.name: one.ended.at for one in world.machines.all.values() if one.machine == "deploy"
    }


@pytest.mark.parametrize(
    ("second", "first"),
    [(10, "RolledBack"), (40, "RolledBack"), (66, "RolledBack"), (115, "Deployed")],
)
def test_a_deployment_takes_the_place_of_another(second, first):
    """The first one is rolled back. What cannot be stopped any more ends first."""
    world = deployed(f"replace@{second}")
    assert ends(world) == {FIRST: first, "replace": "Deployed"}
    if first == "RolledBack":
        assert world.end[1] == "StoppedForAnother"
        assert DEPLOYMENT in world.messages[-1]


def test_of_two_that_want_the_place_one_gets_it():
    def before(world, function, times):
        if (function, times) == ("AfterInstall", 1):
            for name in ("two", "three"):
                world.begin(name, {"whenBusy": "replace"})

    world = deployed("", before)
    assert sorted(ends(world).values()) == ["Deployed", "Failed", "RolledBack"]


@pytest.mark.parametrize("later", [0, 1, 4])
def test_a_success_whose_poll_fails_is_not_undone_beside_the_next_deployment(later):
    def before(world, function, times):
        unseen = function == "PollDeployment" and world.first.state == function
        if unseen and world.deployment.status == "Succeeded" and world.first.status == "RUNNING":
            world.hub.after(later, lambda: world.begin("two", {}))
            raise ValueError("nobody answered")

    assert ends(deployed("", before)) == {FIRST: "Deployed", "two": "Deployed"}


@pytest.mark.parametrize("state", ["Observe", "Plan", "Act", "AnswerSucceeded"])
@pytest.mark.parametrize("error", [OUTAGE, Dead("exit status 137")], ids=["outage", "dead"])
def test_a_handover_goes_on_after_twenty_failures_of_a_state(state, error):
    world = deployed("", failing(20, error, state))
    assert world.end == DEPLOYED
    assert world.handovers["green"].state == "HandedOver"


def test_a_step_without_an_answer_is_not_repeated_before_the_next_observation():
    states = deployed("", failing(1, Dead("exit status 137"), "Act")).handovers["green"].states
    assert states[states.index("Act") :][:4] == ["Act", "Settle", "Observe", "Plan"]


def test_a_handover_whose_function_is_broken_fails_the_hook_with_that_error():
    world = deployed("", failing(1, ValueError("broken"), "Plan"))
    ended = world.handovers["green"].ended
    assert ended.at == "NotHandedOver"
    assert ended.error == "ValueError"
    assert world.end == ("RolledBack", "CheckFailed")
    assert "broken" in world.cause


def test_a_handover_that_cannot_answer_fails_so_that_the_watchdog_does():
    world = deployed("", failing(1, DENIED, "AnswerSucceeded", "Conclude"))
    assert world.handovers["green"].state == "Unanswered"
    assert world.end[0] == "RolledBack"
