"""Tests complete blue/green deployments, for paths and results that the crash matrix doesn't check.

A fault is written ``kind@start+duration``, in seconds. ``tests/crash/faults.py`` lists the kinds.
``world.end`` is the execution's final state and error. Revision 11 is the old version, and 12 the
new.

The ``freeze`` fault hangs a voter, and ``replace`` sends a second request with
``whenBusy: replace``, which stops the active deployment.
"""

import re
import sys
from types import SimpleNamespace

import pytest

from quorumshift.cli.commands.undo import _build_rollback_request as rollback_request
from quorumshift.cli.main import build_parser
from quorumshift.config import load
from quorumshift.domain.deployment.budgets import MAX_FAILED_POLLS
from quorumshift.domain.errors import ClusterUnsettled, SnapshotFailed, Transient
from quorumshift.function_specs import SPECS
from quorumshift.wiring.backups import BackupWiring
from quorumshift_rehearsal.samples import ETCD
from tasks.wiring import wiring
from tests.adapters.aws.api import make_client_error
from tests.crash.functions import FunctionError, handler
from tests.crash.scripted import (
    ACCESS_DENIED,
    DEPLOYMENT,
    HAD_DEPLOYMENT,
    HANDOVER_TO_GREEN,
    IMAGE,
    NO_FINAL_NOTIFICATION,
    FunctionCrash,
    outage,
    run_deployment,
)
from tests.crash.source import SOURCE
from tests.crash.world import FIRST
from tests.sample import DIGEST, REPOSITORY
from tests.workflows.interpreter import through_json

DEPLOYED, STOPPED = ("Deployed", ""), ("RolledBack", "StoppedByRequest")
OPERATOR_STOP = "stop:deployment@40"


def before_first_call(function, action):
    """Return a callback that runs ``action`` just before the function's first invocation."""
    return lambda world, name, invocation: (
        action(world) if (name, invocation) == (function, 1) else None
    )


def fail_first_calls(failures, error, *functions):
    """Return a callback that makes each function raise ``error`` this many times."""

    def before_function(world, name, invocation):
        if name in functions and invocation <= failures:
            raise error

    return before_function


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
@pytest.mark.parametrize(
    ("faults", "end", "serving_revision", "message_count"),
    [
        pytest.param("", DEPLOYED, 12, 2, id="deployed"),
        pytest.param(OPERATOR_STOP, STOPPED, 11, 3, id="rolled back"),
    ],
)
def test_every_notification_names_the_deployment_and_the_last_names_the_serving_revision(
    engine, faults, end, serving_revision, message_count
):
    world = run_deployment(faults, request={"image": IMAGE, "initiator": "ada"}, engine=engine)
    assert world.end == end
    assert len(world.messages) == message_count  # started, rolling back (if so), and the result
    assert all(DEPLOYMENT in text and " ada" in text for text in world.messages)
    outcome = world.deploy_execution.data["outcome"]
    assert outcome["cluster"]["decision"] == "proceed"  # the cluster is healthy
    assert outcome["checks"][0]["name"] == "BeforeInstall"
    assert f"sample:{serving_revision}" in outcome["serving"]
    assert outcome["serving"] in outcome["message"] == world.messages[-1]


def add_unknown_fields(value):
    """Add a field to every record. ``warnings`` is skipped, because its keys are sentences."""
    if isinstance(value, dict):
        fields = {
            key: item if key == "warnings" else add_unknown_fields(item)
            for key, item in value.items()
        }
        return fields | {"ofALaterRelease": [{"deep": None}]}
    return [*map(add_unknown_fields, value)] if isinstance(value, list) else value


@pytest.mark.parametrize(
    ("faults", "end"),
    [
        pytest.param("", DEPLOYED, id="deployed"),
        pytest.param("stop:deployment@66", STOPPED, id="stopped by an operator"),
    ],
)
def test_every_state_tolerates_unknown_fields_written_by_a_later_release(monkeypatch, faults, end):
    """The second case stops the deployment after 66 seconds, to cover the rollback states."""

    def make_newer_handler(function):
        return lambda event, context: add_unknown_fields(
            through_json(handler(function)(event, context))
        )

    monkeypatch.setattr("tests.crash.scripted.handler", make_newer_handler)
    assert run_deployment(faults).end == end


@pytest.mark.parametrize("execution_input", [[], "deploy", None, {"imgae": "v2"}, 7])
def test_an_invalid_request_fails_without_creating_a_deployment(execution_input):
    world = run_deployment(request=execution_input)
    assert world.end == ("Failed", "InvalidRequest")
    assert world.deployments == {}
    # The cleanup found no deployment to stop.
    assert world.deploy_execution.data["outcome"][HAD_DEPLOYMENT] is False


def test_the_original_error_is_kept_if_notify_failed_also_fails():
    """The original error is the misspelled key in the request. ``FailedUnheard`` is the final state
    for a failure that couldn't be notified."""
    before_function = fail_first_calls(sys.maxsize, MemoryError(), "NotifyFailed")
    world = run_deployment(
        before=before_function,
        request={"imgae": "v2"},
        expected_violations=(NO_FINAL_NOTIFICATION,),
    )
    assert world.end == ("FailedUnheard", "InvalidRequest")
    assert "imgae" in world.cause


def start_other_deployment(world):
    world.deploy_with_another_tool()


def lose_creation_race(world):
    def refuse(**_):
        start_other_deployment(world)
        return make_client_error("DeploymentLimitExceededException")

    world.answer("codedeploy.create_deployment", refuse)


@pytest.mark.parametrize(
    ("when_busy", "end"), [("skip", ("Skipped", "")), ("fail", ("Failed", "DeploymentActive"))]
)
@pytest.mark.parametrize(
    ("state", "action"),
    [
        *(
            (state, start_other_deployment)
            for state in ("ValidateRequest", "VerifyRaft", "CreateDeployment")
        ),
        ("CreateDeployment", lose_creation_race),
    ],
)
def test_a_request_skips_or_fails_without_disturbing_a_deployment_that_starts_first(
    state, action, when_busy, end
):
    world = run_deployment(before=before_first_call(state, action), request={"whenBusy": when_busy})
    assert world.end == end
    assert len(world.messages) == (1 if when_busy == "fail" else 0)
    assert [deployment.status for deployment in world.deployments.values()] == ["Succeeded"]


@pytest.mark.parametrize(
    ("faults", "settings", "end"),
    [
        pytest.param(
            "freeze@0+100", {}, ("Failed", "ClusterUnsafe"), id="a voter hangs at the start"
        ),
        pytest.param("alarm@40+10", {}, ("RolledBack", "AlarmRang"), id="an alarm fires"),
        pytest.param(
            "", {"deadline_minutes": 1}, ("RolledBack", "DeadlinePassed"), id="the deadline passes"
        ),
        pytest.param(
            "misled@110+3000", {}, ("Failed", "TrafficAstray"), id="the listener is misrouted"
        ),
        pytest.param(
            f"{OPERATOR_STOP} misled@50+3000",
            {},
            ("Failed", "TrafficAstray"),
            id="the listener is misrouted in the rollback",
        ),
        pytest.param(
            f"{OPERATOR_STOP} freeze@50+3000",
            {},
            ("Failed", "ClusterUnsafe"),
            id="a voter hangs in the rollback",
        ),
    ],
)
def test_each_kind_of_failure_ends_the_execution_with_its_own_error(faults, settings, end):
    """A fault is written ``kind@start+duration``, in seconds."""
    assert run_deployment(faults, **settings).end == end


def test_deployment_rolls_back_if_a_poll_is_denied_access_to_the_alarms():
    world = run_deployment(
        before=before_first_call(
            "PollDeployment",
            lambda world: world.answer("cloudwatch.describe_alarms", ACCESS_DENIED),
        ),
    )
    assert world.end == ("RolledBack", "ClientError")
    assert "AccessDenied" in world.cause


def test_a_deployment_succeeds_even_if_its_notifications_cannot_be_sent():
    """The execution records the SNS error as ``unheard``."""
    topic_missing = make_client_error("NotFoundException", status=404)
    world = run_deployment(
        before=before_first_call(
            "NotifyStarted", lambda world: world.answer("sns.publish", topic_missing)
        ),
        expected_violations=(NO_FINAL_NOTIFICATION,),
    )
    assert world.end == DEPLOYED
    assert world.deploy_execution.data["unheard"]["Error"] == "ClientError"


UNSETTLED, OUTAGE = ClusterUnsettled("an election runs"), Transient("no reply")
INACTIVE = FunctionError("Lambda.CodeArtifactUserPendingException", "being restored")
VPC_FUNCTIONS = [
    spec.name for spec in SPECS if spec.reaches_nodes and spec.name.startswith(("Verify", "Poll"))
]


@pytest.mark.parametrize(
    ("faults", "before_function", "end"),
    [
        pytest.param(
            "",
            fail_first_calls(1, UNSETTLED, "VerifyRaft"),
            ("Failed", "ClusterUnsettled"),
            id="the initial check is not retried",
        ),
        pytest.param(
            "",
            fail_first_calls(15, UNSETTLED, "VerifyOutcome"),
            DEPLOYED,
            id="the final check outlasts an election",
        ),
        pytest.param(
            "",
            fail_first_calls(1000, UNSETTLED, "VerifyOutcome"),
            ("Failed", "ClusterUnsettled"),
            id="the final check gives up",
        ),
        pytest.param(
            OPERATOR_STOP,
            fail_first_calls(15, UNSETTLED, "VerifyRollback"),
            STOPPED,
            id="the rollback check outlasts an election",
        ),
        pytest.param(
            OPERATOR_STOP,
            fail_first_calls(1000, UNSETTLED, "VerifyRollback"),
            ("Failed", "ClusterUnsettled"),
            id="the rollback check gives up",
        ),
        pytest.param(
            OPERATOR_STOP,
            fail_first_calls(100, OUTAGE, "StopDeployment", "VerifyRollback"),
            STOPPED,
            id="a rollback outlasts an outage",
        ),
        pytest.param(
            "stop:deployment@0.1",  # too early to stop anything
            fail_first_calls(10, INACTIVE, *VPC_FUNCTIONS),
            DEPLOYED,
            id="inactive functions wake up",
        ),
    ],
)
def test_each_state_retries_temporary_errors_up_to_its_own_limit(faults, before_function, end):
    assert run_deployment(faults, before_function).end == end


def keep_green_unhealthy(world):
    """Stall the deployment, because the new tasks never pass their health checks."""
    vars(world.service)["_is_healthy"] = lambda task: None


def test_a_voter_that_stays_unresponsive_rolls_the_deployment_back():
    """``freeze@20+70#2`` hangs the third voter after 20 seconds, for 70 seconds."""
    world = run_deployment(
        "freeze@20+70#2", before_first_call("BeforeInstall", keep_green_unhealthy)
    )
    assert world.end == ("RolledBack", "ClusterInDanger")


@pytest.mark.parametrize(
    "failure", ["dead", "unanswered"], ids=["function crashes", "CodeDeploy outage"]
)
def test_failed_polls_count_towards_the_deadline(failure):
    """Ten minutes are 20 polls, even if three in four crash, or CodeDeploy is down for most."""

    def before_function(world, function, invocation):
        keep_green_unhealthy(world)
        if function == "PollDeployment" and failure == "dead" and invocation % 4:
            raise FunctionCrash("exit status 137")

    faults = outage("codedeploy", at_second=60, duration=900) if failure == "unanswered" else ""
    world = run_deployment(faults, before_function, deadline_minutes=10)
    assert world.end == ("RolledBack", "DeadlinePassed")
    assert world.deploy_execution.states.count("PollDeployment") == 20
    assert ("AWS" in world.cause) is (failure == "unanswered")  # only an outage is blamed on AWS


@pytest.mark.parametrize(
    ("rollback_crashes", "end", "cause"),
    [
        pytest.param(20, "RolledBack", "PollDeployment", id="PollRollback recovers"),
        pytest.param(
            MAX_FAILED_POLLS, "Failed", "PollRollback", id="PollRollback reaches its limit"
        ),
    ],
)
def test_the_deployment_and_its_rollback_each_have_their_own_limit_on_crashed_polls(
    rollback_crashes, end, cause
):
    """``PollDeployment`` always crashes, which starts a rollback after ``MAX_FAILED_POLLS``
    polls."""

    def before_function(world, function, invocation):
        keep_green_unhealthy(world)
        if function == "PollDeployment" or (
            function == "PollRollback" and invocation <= rollback_crashes
        ):
            raise FunctionCrash(function)

    world = run_deployment(before=before_function, poll_seconds=10)
    assert world.end == (end, "Runtime.ExitError")
    assert cause in world.cause
    polls = [
        world.deploy_execution.states.count(state) for state in ("PollDeployment", "PollRollback")
    ]
    assert polls == [MAX_FAILED_POLLS, min(rollback_crashes + 1, MAX_FAILED_POLLS)]


def test_a_commit_is_built_and_its_image_deployed():
    world = run_deployment(request={"source": SOURCE})
    assert world.end == DEPLOYED
    assert world.deploy_execution.states.count("PollBuild") > 1
    built = world.deploy_execution.data["build"]["image"]
    old_image = f"{REPOSITORY}@{DIGEST}"
    assert world.serving_image == built
    assert built != old_image


def override_build(world, fields):
    """Make CodeBuild report these fields for every build."""
    describe = world.aws.source._told
    vars(world.aws.source)["_told"] = lambda id: describe(id) | fields


FAILED_PHASE = {"phaseType": "BUILD", "phaseStatus": "FAILED", "contexts": [{"message": "exit 2"}]}
LOG = {"streamName": "1", "deepLink": "https://log"}


@pytest.mark.parametrize(
    ("build", "expected_texts"),
    [
        pytest.param(
            {"buildStatus": "FAILED", "phases": [FAILED_PHASE], "logs": LOG},
            ["exit 2", "https://log"],
            id="fails",
        ),
        # The build deadline.
        pytest.param({"buildStatus": "IN_PROGRESS"}, ["60 minutes"], id="hangs"),
        pytest.param(
            # `SOURCE` asks for commit 0a1b2c3.
            {"resolvedSourceVersion": "f" * 40},
            ["fffffff", "0a1b2c3"],
            id="wrong commit",
        ),
    ],
)
def test_a_build_that_fails_hangs_or_has_another_commit_is_not_deployed(build, expected_texts):
    violations = ("build",) if "phases" in build else ()  # the simulated build is still running
    world = run_deployment(
        before=before_first_call("PollBuild", lambda world: override_build(world, build)),
        request={"source": SOURCE},
        expected_violations=violations,
    )
    assert world.end == ("Failed", "BuildFailed")
    assert world.deployments == {}
    assert all(part in world.cause for part in expected_texts)


def test_the_first_notification_has_the_location_of_the_snapshot():
    fake_snapshots = SimpleNamespace(save=lambda name, *_: (f"s3://kept/{name}", 7))
    world = run_deployment(
        before=before_first_call(
            "SaveSnapshot",
            lambda _: vars(wiring().job(BackupWiring)).update(snapshots=fake_snapshots),
        ),
        snapshots="kept",
    )
    assert world.end == DEPLOYED
    # The key is made of the simulated date, the execution's name and the time.
    assert re.search(r"s3://kept/2027-01-15/one\.20270115T\d{6}Z\.db", world.messages[0])


@pytest.mark.parametrize("error", [SnapshotFailed, Transient])
def test_a_failed_snapshot_blocks_both_deploy_and_rollback_but_rollback_offers_to_skip_it(error):
    def deploy_with_failing_snapshot(request):
        before_function = fail_first_calls(sys.maxsize, error("S3 refused it"), "SaveSnapshot")
        return run_deployment(
            before=before_function,
            request={key: value for key, value in request.items() if value},
            snapshots="kept",
        )

    def roll_back(*arguments):
        options = build_parser("rollback").parse_args(["rollback", "--to", "sample:11", *arguments])
        wiring = SimpleNamespace(alarms=SimpleNamespace(describe=list))
        service = SimpleNamespace(live=SimpleNamespace(wiring=wiring))
        service.configuration = load(ETCD.configuration)
        return deploy_with_failing_snapshot(rollback_request(options, service, None))

    world = deploy_with_failing_snapshot({})
    assert world.end == ("Failed", error.__name__)
    assert world.deployments == {}
    assert "--no-snapshot" not in world.cause
    assert "--no-snapshot" in roll_back().cause
    fix = {"image": "v2", "ignoreFiringAlarms": True}
    assert "--no-snapshot" in deploy_with_failing_snapshot(fix).cause
    assert deploy_with_failing_snapshot(fix | {"skipSnapshot": True}).end == DEPLOYED
    assert roll_back("--no-snapshot").end == DEPLOYED


def collect_final_states(world):
    return {
        execution.name: execution.ended.at
        for execution in world.machines.all.values()
        if execution.machine == "deploy"
    }


@pytest.mark.parametrize(
    ("arrival_seconds", "first_result"),
    [(10, "RolledBack"), (40, "RolledBack"), (66, "RolledBack"), (115, "Deployed")],
)
def test_a_replace_request_rolls_back_the_active_deployment_unless_it_is_too_late(
    arrival_seconds, first_result
):
    """After 115 seconds the first deployment can't be stopped, so the second waits for it."""
    world = run_deployment(f"replace@{arrival_seconds}")
    assert collect_final_states(world) == {FIRST: first_result, "replace": "Deployed"}
    if first_result == "RolledBack":
        assert world.end[1] == "StoppedForAnother"
        assert DEPLOYMENT in world.messages[-1]


def test_only_one_of_two_simultaneous_replace_requests_is_deployed():
    """The original deployment is rolled back, and the other request fails."""

    def before_function(world, function, invocation):
        if (function, invocation) == ("AfterInstall", 1):
            for name in ("two", "three"):
                world.begin(name, {"whenBusy": "replace"})

    world = run_deployment(before=before_function)
    assert sorted(collect_final_states(world).values()) == ["Deployed", "Failed", "RolledBack"]


@pytest.mark.parametrize("delay_seconds", [0, 1, 4])
def test_a_successful_deployment_is_not_undone_if_its_last_poll_fails_as_the_next_starts(
    delay_seconds,
):
    def before_function(world, function, invocation):
        is_first_polling = function == "PollDeployment" and world.deploy_execution.state == function
        if (
            is_first_polling
            and world.deployment.status == "Succeeded"
            and world.deploy_execution.status == "RUNNING"
        ):
            world.after_seconds(delay_seconds, lambda: world.begin("two", {}))
            raise ValueError("nobody answered")

    assert collect_final_states(run_deployment(before=before_function)) == {
        FIRST: "Deployed",
        "two": "Deployed",
    }


@pytest.mark.parametrize("state", ["Observe", "Plan", "Act", "AnswerSucceeded"])
@pytest.mark.parametrize(
    "error", [OUTAGE, FunctionCrash("exit status 137")], ids=["outage", "dead"]
)
def test_a_handover_succeeds_after_one_of_its_states_fails_twenty_times(state, error):
    world = run_deployment(before=fail_first_calls(20, error, state))
    assert world.end == DEPLOYED
    assert world.handovers[HANDOVER_TO_GREEN].state == "HandedOver"


def test_after_act_crashes_the_handover_observes_the_cluster_before_acting_again():
    """The membership change may have been applied before the crash."""
    states = (
        run_deployment(before=fail_first_calls(1, FunctionCrash("exit status 137"), "Act"))
        .handovers[HANDOVER_TO_GREEN]
        .states
    )
    assert states[states.index("Act") :][:4] == ["Act", "Settle", "Observe", "Plan"]


def test_a_handover_whose_function_is_broken_fails_the_hook_with_that_error():
    world = run_deployment(before=fail_first_calls(1, ValueError("broken"), "Plan"))
    ended = world.handovers[HANDOVER_TO_GREEN].ended
    assert ended.at == "NotHandedOver"
    assert ended.error == "ValueError"
    assert world.end == ("RolledBack", "CheckFailed")
    assert "broken" in world.cause


def test_a_deployment_rolls_back_if_its_handover_cannot_report_to_codedeploy():
    """The handover ends as ``Unanswered``, and the watchdog fails the hook instead."""
    world = run_deployment(before=fail_first_calls(1, ACCESS_DENIED, "AnswerSucceeded", "Conclude"))
    assert world.handovers[HANDOVER_TO_GREEN].state == "Unanswered"
    assert world.end[0] == "RolledBack"
