"""Tests simulated Lambda failures: synchronous calls get an error, and events are queued."""

import json
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.lambdas.engine import LambdaEngine
from awsstage.lambdas.environment import Outcome, build_service_failure
from awsstage.server import EmbeddedAws
from awsstage.testing.plugin import Functions
from awsstage.testing.resources import function_arn
from awsstage.testing.service import until

pytestmark = pytest.mark.slow

SOURCE = """
import time

def tells(event, context):
    print("told", event["n"])
    return {"n": event["n"]}

def hangs(event, context):
    print("hanging", flush=True)
    time.sleep(60)
"""


@pytest.fixture
def engine(aws: EmbeddedAws) -> Iterator[LambdaEngine]:
    yield aws.lambdas
    aws.lambdas.bring_back()


def read_log_lines(world: World, name: str) -> list[str]:
    logs, group = world.client("logs"), f"/aws/lambda/{name}"
    if not logs.describe_log_groups(logGroupNamePrefix=group)["logGroups"]:
        return []
    return [event["message"] for event in logs.filter_log_events(logGroupName=group)["events"]]


def invoke_from_step_functions(aws: EmbeddedAws, name: str, event: Any) -> Outcome:
    from awsstage.stepfunctions.engine import StepFunctionsEngine

    engine = next(e for e in aws.engines if isinstance(e, StepFunctionsEngine))
    return engine.invoke(function_arn(name), json.dumps(event).encode())


def test_step_functions_gets_a_service_exception_during_a_lambda_outage(
    aws: EmbeddedAws, engine: LambdaEngine, functions: Functions
) -> None:
    name = functions(SOURCE, "tells")["tells"]
    assert not invoke_from_step_functions(aws, name, {"n": 1}).failed
    engine.take_down()
    outcome = invoke_from_step_functions(aws, name, {"n": 2})
    assert outcome.failed
    assert json.loads(outcome.payload)["errorType"] == "Lambda.ServiceException"
    engine.bring_back()
    assert json.loads(invoke_from_step_functions(aws, name, {"n": 3}).payload) == {"n": 3}
    assert [line for line in read_log_lines(aws.world, name) if "told" in line] == [
        "told 1",
        "told 3",
    ]


def test_invoke_returns_a_service_exception_during_a_lambda_outage(
    world: World, engine: LambdaEngine, functions: Functions
) -> None:
    name = functions(SOURCE, "tells")["tells"]
    engine.take_down()
    with pytest.raises(ClientError) as refused:
        world.client("lambda").invoke(FunctionName=name, Payload=b'{"n": 1}')
    assert refused.value.response["Error"]["Code"] == "ServiceException"
    assert refused.value.response["ResponseMetadata"]["HTTPStatusCode"] == 500


def test_an_invocation_can_be_killed_only_once(
    aws: EmbeddedAws, engine: LambdaEngine, functions: Functions
) -> None:
    """A test that kills three successive attempts must not mistake a dying attempt for the next."""
    name = functions(SOURCE, "hangs", timeout=60)["hangs"]
    waits = threading.Thread(target=invoke_from_step_functions, args=(aws, name, {}))
    waits.start()
    until(lambda: engine.kill(name))
    assert not engine.kill(name)
    waits.join(10)
    assert not waits.is_alive()


def test_a_lambda_outage_kills_running_invocations(
    aws: EmbeddedAws, engine: LambdaEngine, functions: Functions
) -> None:
    name = functions(SOURCE, "hangs", timeout=60)["hangs"]
    outcomes: list[Outcome] = []
    caller = threading.Thread(
        target=lambda: outcomes.append(invoke_from_step_functions(aws, name, {}))
    )
    caller.start()
    folder = engine.folder
    until(lambda: any("hanging" in log.read_text() for log in folder.glob(f"{name}.*.log")))
    engine.take_down()
    caller.join(5)
    assert [json.loads(o.payload)["errorType"] for o in outcomes] == ["Lambda.ServiceException"]


def test_events_are_kept_until_lambda_is_back(
    world: World, engine: LambdaEngine, functions: Functions
) -> None:
    name = functions(SOURCE, "tells")["tells"]
    client = world.client("lambda")
    client.put_function_event_invoke_config(FunctionName=name, MaximumRetryAttempts=0)
    engine.take_down()
    for number in range(3):
        payload = json.dumps({"n": number})
        answer = client.invoke(FunctionName=name, InvocationType="Event", Payload=payload)
        assert answer["StatusCode"] == 202
    world.sleep(10)
    assert read_log_lines(world, name) == []
    engine.bring_back()
    until(lambda: sum("told" in line for line in read_log_lines(world, name)) == 3)


def test_an_event_that_exceeds_its_maximum_age_during_an_outage_is_abandoned(
    world: World, engine: LambdaEngine, functions: Functions
) -> None:
    name = functions(SOURCE, "tells")["tells"]
    client = world.client("lambda")
    client.put_function_event_invoke_config(FunctionName=name, MaximumEventAgeInSeconds=60)
    engine.take_down()
    client.invoke(FunctionName=name, InvocationType="Event", Payload=b'{"n": 1}')
    until(
        lambda: any(
            event.data.get("gaveUp") and event.data["function"] == name
            for event in world.events.all("lambda")
        )
    )
    engine.bring_back()
    assert read_log_lines(world, name) == []


def test_an_around_wrapper_intercepts_only_the_invocations_of_its_function(
    aws: EmbeddedAws, engine: LambdaEngine, functions: Functions
) -> None:
    names = functions(SOURCE, "tells")["tells"], functions(SOURCE, "tells")["tells"]
    intercepted: list[Any] = []

    def around(event: Any, proceed: Callable[[], Outcome]) -> Outcome:
        intercepted.append((event, json.loads(proceed().payload)))
        return build_service_failure("Lambda.SdkClientException", "reset")

    engine.around(names[0], around)
    outcomes = [invoke_from_step_functions(aws, name, {"n": 7}) for name in names]
    assert intercepted == [({"n": 7}, {"n": 7})]
    assert [outcome.failed for outcome in outcomes] == [True, False]
    assert json.loads(outcomes[0].payload)["errorType"] == "Lambda.SdkClientException"


def test_an_inactive_function_fails_until_the_first_call_has_woken_it(
    aws: EmbeddedAws, engine: LambdaEngine, functions: Functions
) -> None:
    name = functions(SOURCE, "tells")["tells"]
    engine.deactivate(name)
    error = json.loads(invoke_from_step_functions(aws, name, {"n": 1}).payload)
    assert error["errorType"] == "Lambda.CodeArtifactUserPendingException"
    until(lambda: not invoke_from_step_functions(aws, name, {"n": 2}).failed)
    engine.deactivate(name)
    with pytest.raises(ClientError, match="CodeArtifactUserPendingException"):
        aws.world.client("lambda").invoke(FunctionName=name, InvocationType="Event")
