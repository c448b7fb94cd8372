"""Tests how the guard's action log reports the executions that it starts."""

from quorumshift.adapters.aws.stepfunctions.sequence import StepFunctionsSequence
from quorumshift_guard.aws.action_log import summarize_action
from quorumshift_guard.model.actions import Machine, Result, StartExecution
from tests.adapters.aws.api import Api, make_client_error

MACHINE = "arn:aws:states:us-east-1:123456789012:stateMachine:sample-deploy"


def test_a_taken_name_is_not_reported_as_a_started_execution():
    api = Api("stepfunctions", start_execution=make_client_error("ExecutionAlreadyExists"))
    name = StepFunctionsSequence(api, MACHINE).start_after("watch-1", "repair", "{}")
    assert name == ""
    action = StartExecution(Machine.REPAIR, "watch-1", "repair")
    _, succeeded, _ = summarize_action(action, Result(0, name))
    assert not succeeded
