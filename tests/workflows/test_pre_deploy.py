"""Tests pre-deploy steps, such as migrations, with the real state machine and handlers.

``world.end`` is the execution's final state and error, and ``world.cause`` is its explanation.
"""

import json
from dataclasses import replace
from unittest.mock import Mock

import pytest

from quorumshift.cli.commands.undo import _build_rollback_request
from quorumshift.cli.main import build_parser
from quorumshift.config import OwnCheck, load
from quorumshift.domain.errors import InvalidConfiguration, Transient
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.samples import ETCD, ROOT
from tests.adapters.aws.api import make_client_error
from tests.crash.aws import ALARM
from tests.crash.scripted import ACCESS_DENIED, IMAGE, SERVER_ERROR, FunctionCrash, run_deployment
from tests.docs.blocks import iter_code_blocks
from tests.tasks.stubs import build_invoke_response

MIGRATE = OwnCheck("migrate", function="migrate", seconds=30, when="pre-deploy")
SEED = OwnCheck("seed", function="seed", when="pre-deploy")
OK = {"ok": True, "reason": "applied 2 migrations"}


def deploy_with_steps(*responses, prepare=lambda world: None, **options):
    """Deploy with the steps "migrate" and "seed", which return ``responses`` and then pass.

    Return the simulation, and the names of the functions that were invoked.
    """
    calls, remaining = [], iter(responses)

    def before(world, function, invocation):
        def invoke(FunctionName, Payload):
            calls.append(FunctionName)
            world.step_event, world.deployments_at_step = (
                json.loads(Payload),
                len(world.deployments),
            )
            response = next(remaining, OK)
            return build_invoke_response(response(world) if callable(response) else response)

        world.answer("lambda.invoke", invoke)
        if function == "RunPreDeploy":
            prepare(world)

    return run_deployment(before=before, checks=(MIGRATE, SEED), **options), calls


def time_out(world):
    world.hub.sleep(MIGRATE.seconds)
    return Transient("no reply from AWS to invoke")


@pytest.mark.extended
@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
@pytest.mark.parametrize(
    "execution_input",
    [{"image": IMAGE}, {"taskDefinition": "current"}],
    ids=["new image", "redeployment"],
)
def test_each_step_runs_once_before_the_deployment_exists(engine, execution_input):
    world, calls = deploy_with_steps(engine=engine, request=execution_input)
    assert world.end == ("Deployed", "")
    assert calls == ["migrate", "seed"]
    assert world.deployments_at_step == 0
    assert OK["reason"] in world.messages[-1]


@pytest.mark.parametrize(
    ("response", "cause"),
    [
        ({"ok": False, "reason": "column exists"}, "failed: column exists"),
        ({"errorType": "KeyError", "errorMessage": "host"}, "KeyError"),
        (None, 'has no boolean "ok"'),
        (SERVER_ERROR, "InternalError"),
        (ACCESS_DENIED, "AccessDenied"),
        (time_out, "timed out after 30 s"),
    ],
)
def test_a_failed_step_is_not_retried_and_nothing_is_deployed(response, cause):
    world, calls = deploy_with_steps(response)
    assert world.end == ("Failed", "PreDeployFailed")
    assert calls == ["migrate"]
    assert world.deployments == {}
    assert cause in world.cause
    assert "Nothing was deployed, but changes made by pre-deploy steps" in world.cause


@pytest.mark.parametrize(
    "error",
    [
        make_client_error("TooManyRequestsException", status=429),
        make_client_error("ResourceNotReadyException", status=502),
    ],
)
def test_a_call_that_lambda_rejected_is_retried_until_the_timeout(error):
    """These errors mean that the function never started, so a retry can't run a migration twice."""
    _, calls = deploy_with_steps(error, OK, {"ok": False})
    assert calls == ["migrate", "migrate", "seed"]
    world, calls = deploy_with_steps(*[error] * 100)
    assert world.end == ("Failed", "PreDeployFailed")
    assert {*calls} == {"migrate"}


def test_run_pre_deploy_is_not_retried_after_a_crash():
    """A migration may already have run."""
    crashes = []

    def crash(world):
        crashes.append(world.now)
        raise FunctionCrash

    world, _ = deploy_with_steps(prepare=crash)
    assert world.end == ("Failed", FunctionCrash.asl)
    assert len(crashes) == 1
    assert world.deployments == {}


def test_no_step_runs_if_an_alarm_would_roll_the_deployment_back():
    world, calls = deploy_with_steps(prepare=lambda world: world.aws.alarms.add(ALARM))
    assert world.end == ("Failed", "DeploymentRefused")
    assert calls == []
    assert "--ignore-firing-alarms" in world.cause
    assert "Nothing was touched" in world.cause


@pytest.mark.extended
def test_no_step_runs_during_another_deployment():
    def deploy_by_hand(world):
        world.engine.create(
            "by hand", world.deploy_execution.data["revision"]["from"], ignores_alarms=False
        )
        world.hub.sleep(10)

    world, calls = deploy_with_steps(prepare=deploy_by_hand)
    assert world.end == ("Failed", "DeploymentActive")
    assert calls == []


@pytest.mark.extended
@pytest.mark.parametrize("key", ["asServed", "ignoreAlarms"])
def test_a_rollback_skips_the_steps(key):
    """Either key makes a request for an existing revision a rollback."""
    world, calls = deploy_with_steps(request={"taskDefinition": "sample:11", key: True})
    assert world.end == ("Deployed", "")
    assert calls == []


@pytest.mark.extended
def test_the_rollback_command_skips_the_steps():
    service = Mock(configuration=load(ETCD.configuration, {"checks": [FUNCTION_STEP]}))
    service.live.wiring.alarms.describe.return_value = ()
    options = build_parser("rollback").parse_args(["rollback", "--to", "sample:11"])
    request = {
        key: value
        for key, value in _build_rollback_request(options, service, None).items()
        if value
    }
    world, calls = deploy_with_steps(request=request)
    assert world.end == ("Deployed", "")
    assert calls == []


def test_the_manuals_example_event_has_the_keys_that_a_step_receives():
    (block,) = (
        candidate
        for candidate in iter_code_blocks()
        if (candidate.heading, candidate.language) == ("Function steps", "json")
    )
    world, _ = deploy_with_steps({"ok": False})
    assert json.loads(block.text).keys() == world.step_event.keys()


FUNCTION_STEP = {"name": "a", "when": "pre-deploy", "function": "f", "seconds": 780}
COMMAND_STEP = {"name": "c", "when": "pre-deploy", "command": ["/app", "migrate"]}


@pytest.mark.parametrize(
    ("checks", "problem"),
    [
        # A step can't be an HTTP check.
        ([{**FUNCTION_STEP, "function": "", "path": "/"}], "requires `function`"),
        # `when` must be "pre-deploy" or empty.
        ([{**FUNCTION_STEP, "when": "BeforeInstall"}], "pre-deploy"),
        # Without `when`, it's an ordinary check. Their timeouts can total 60 seconds, not 780.
        ([{**FUNCTION_STEP, "when": ""}], "the limit is 60"),
        # Function steps' timeouts can total 780 seconds, and these total 781.
        ([FUNCTION_STEP, {**FUNCTION_STEP, "name": "b", "seconds": 1}], "the limit is 780"),
        ([{**COMMAND_STEP, "function": "f"}], "exactly one"),  # both a command and a function
        # Only a step can run a command.
        ([{**COMMAND_STEP, "when": ""}], 'requires when = "pre-deploy"'),
        # The first word must be just the program, and can't be empty.
        ([{**COMMAND_STEP, "command": ["/app migrate"]}], "each argument separately"),
        ([{**COMMAND_STEP, "command": [""]}], "each argument separately"),
        # Commands are stored in Lambda's environment variables, which limits their length.
        ([{**COMMAND_STEP, "command": ["/app", "x" * 1300]}], "at most 1,300 characters"),
        # Command steps' timeouts can total 8 hours. The first has the default of 3,600 seconds.
        ([COMMAND_STEP, {**COMMAND_STEP, "name": "b", "seconds": 28_000}], "the limit is 28800"),
    ],
)
def test_invalid_steps_are_rejected(checks, problem):
    with pytest.raises(InvalidConfiguration, match=problem):
        load(ETCD.configuration, {"checks": checks})


def test_a_command_step_times_out_after_an_hour_by_default():
    assert (
        load(ETCD.configuration, {"checks": [FUNCTION_STEP, COMMAND_STEP]}).checks[1].seconds
        == 3600
    )


def test_a_local_rehearsal_skips_command_steps_unless_run_pre_deploy_is_set(tmp_path):
    """The command would run on the user's own machine. The numeric options don't matter here."""
    file = tmp_path / "quorumshift.toml"
    step = '\n[[checks]]\nname = "migrate"\nwhen = "pre-deploy"\ncommand = ["/app"]\n'
    file.write_text(ETCD.configuration.read_text() + step)
    options = Options(nodes=3, rate=20, writes=50, speed=60, fault=None, configuration=file)
    assert options.overrides["checks"] == []
    assert "--run-pre-deploy" in options.skipped_checks_message
    assert len(replace(options, run_pre_deploy=True).overrides["checks"]) == 1


@pytest.mark.guard
def test_rolling_mode_rejects_pre_deploy_steps_because_other_tools_would_bypass_them():
    with pytest.raises(InvalidConfiguration, match="in your CI pipeline"):
        load(ROOT / "tests/testdata/rolling.toml", {"checks": [FUNCTION_STEP]})
