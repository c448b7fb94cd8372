"""Runs state machines on moto's interpreter, patched to use simulated time and to behave like AWS.

The patches make these changes to moto 5.2:

- Wait and Retry use simulated time. State and machine timeouts use real time, like Lambda's, except
  in a state that waits for a task token (``callbacks``).
- An execution without a name gets one.
- StopExecution takes effect immediately, and the interrupted state can't overwrite its error and
  cause.
- RedriveExecution is supported, and status changes are sent to EventBridge.
- Errors are handled as strictly as on AWS (``strict``), and AWS's history and payload limits apply.
- Lambda functions are called directly, and keep running after their execution ends.
"""

import datetime
import json
import threading
import uuid
from collections.abc import Callable
from typing import Any

from awsstage.core.patching import check_signature, patch_moto
from awsstage.core.world import World
from awsstage.eventbridge.events import emit
from awsstage.lambdas.engine import LambdaEngine
from awsstage.lambdas.environment import Outcome
from awsstage.stepfunctions import callbacks, history, listing, sizes
from awsstage.stepfunctions import redrive as step_functions_redrive
from awsstage.stepfunctions import strict as step_functions_strict

RUNNING = "RUNNING"
STATUS_CHANGE = "Step Functions Execution Status Change"


class StepFunctionsEngine:
    """Executes state machines, which moto only stores by default."""

    def __init__(self, world: World, lambdas: LambdaEngine) -> None:
        self.world = world
        self.lambdas = lambdas
        self.starting = threading.RLock()  # reentrant: a start event may start another execution
        self.ending = threading.Lock()  # held while an execution ends or is redriven
        self.delay: Callable[[str, Any], float] = lambda _name, _input: 0.0
        """Given a Task state's name and input, returns the real seconds to delay its start."""

    def install(self) -> None:
        """Enable and patch moto's interpreter."""
        from moto.core.config import default_user_config

        default_user_config["stepfunctions"] = {"execute_state_machine": True}
        _patch_time(self.world)
        _patch_delay(self)
        _patch_tasks(self)
        _patch_starting(self)
        _patch_ending(self)
        history.install(self.world)
        step_functions_strict.install(self.world)
        sizes.install()
        listing.install()
        callbacks.install(self.world)
        step_functions_redrive.install(self.ending, self.report_status_change)

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, because executions end with the process."""

    def invoke(self, arn: str, payload: bytes) -> Outcome:
        """Invoke a Task state's Lambda function. A missing function gives a failed outcome."""
        from moto.awslambda.models import lambda_backends
        from moto.core.exceptions import JsonRESTError, ServiceException

        region, account = arn.split(":")[3:5]
        try:
            function = lambda_backends[account][region].get_function(arn)
        except (JsonRESTError, ServiceException) as error:
            failure = {"errorType": "Lambda.ResourceNotFoundException", "errorMessage": str(error)}
            return Outcome(json.dumps(failure), failed=True, log="")
        return self.lambdas.invoke(function, json.loads(payload))

    def report_status_change(self, execution: Any) -> None:
        """Report an execution's new status to the event log and to EventBridge."""
        status = execution.status
        machine = execution.state_machine.name
        message = f"{machine} {execution.name}: {status}"
        redrive_fields = step_functions_redrive.describe_redrives(execution)
        if status == RUNNING and redrive_fields["redriveCount"]:
            message += f" (redriven, {redrive_fields['redriveCount']})"
        if execution.error:
            message += f" ({execution.error})"
        self.world.events.say(
            "execution", message, machine=machine, execution=execution.name, status=status
        )
        output = json.dumps(execution.output) if status == "SUCCEEDED" else None
        detail = {
            "executionArn": execution.exec_arn,
            "stateMachineArn": execution.state_machine_arn,
            "name": execution.name,
            "status": status,
            "startDate": _to_epoch_milliseconds(execution.start_date),
            "stopDate": _to_epoch_milliseconds(execution.stop_date),
            "input": execution.execution_input,
            "inputDetails": {"included": True},
            "output": output,
            "outputDetails": {"included": True} if output else None,
            "error": execution.error,
            "cause": execution.cause,
            **redrive_fields,
            "redriveDate": _to_epoch_milliseconds(redrive_fields["redriveDate"]),
        }
        emit(self.world, "aws.states", STATUS_CHANGE, detail, [execution.exec_arn])


def _to_epoch_milliseconds(time: datetime.datetime | None) -> int | None:
    return None if time is None else int(time.timestamp() * 1000)


def _patch_time(world: World) -> None:
    """Make Wait states and the pauses between retries use simulated time."""
    from moto.stepfunctions.parser.asl.component.common.retry import retrier_decl
    from moto.stepfunctions.parser.asl.component.state.wait.wait_function import wait_function

    def _wait_interval(self: Any, env: Any, wait_seconds: float) -> None:
        if wait_seconds > 0 and env.is_running():
            env.program_state_event.wait(world.real(wait_seconds))

    class Clock:
        """Replaces the ``time`` module in moto's retrier, which uses it only to sleep."""

        @staticmethod
        def sleep(seconds: float) -> None:
            world.sleep(seconds)

    patch_moto(
        wait_function.WaitFunction, "_wait_interval", _wait_interval, "self env wait_seconds"
    )
    check_signature(retrier_decl.RetrierDecl, "_eval_body", "self env")
    setattr(retrier_decl, "time", Clock)  # noqa: B010 # the module doesn't export this name


def _patch_delay(engine: StepFunctionsEngine) -> None:
    """Make each Task state wait for ``engine.delay`` before it starts."""
    from moto.stepfunctions.parser.asl.component.state.exec.execute_state import ExecutionState

    def _evaluate_with_timeout(self: Any, env: Any) -> None:
        if seconds := engine.delay(self.name, env.states.get_input()):
            env.program_state_event.wait(seconds)
        original(self, env)

    original = patch_moto(
        ExecutionState, "_evaluate_with_timeout", _evaluate_with_timeout, "self env"
    )


def _patch_tasks(engine: StepFunctionsEngine) -> None:
    """Make Task states invoke Lambda functions directly through the engine."""
    from moto.stepfunctions.parser.asl.component.state.exec.state_task import lambda_eval_utils

    def _invoke_lambda_function(
        parameters: dict[str, Any], region: str, state_credentials: Any
    ) -> dict[str, Any]:
        outcome = engine.invoke(parameters["FunctionName"], parameters["Payload"])
        if outcome.failed:
            raise lambda_eval_utils.LambdaFunctionErrorException("Unhandled", outcome.payload)
        return {"StatusCode": 200, "Payload": json.loads(outcome.payload)}

    names = "parameters region state_credentials"
    patch_moto(lambda_eval_utils, "_invoke_lambda_function", _invoke_lambda_function, names)


def _patch_starting(engine: StepFunctionsEngine) -> None:
    """Make StartExecution check the input's size, generate a missing name and report the start."""
    from moto.stepfunctions.parser.api import ExecutionStatus
    from moto.stepfunctions.parser.backend.execution import Execution
    from moto.stepfunctions.parser.models import StepFunctionsParserBackend

    def start_execution(
        self: Any,
        state_machine_arn: str,
        name: str | None = None,
        execution_input: str | None = None,
        trace_header: Any = None,
    ) -> Any:
        sizes.check_input_size(execution_input)
        name = name or str(uuid.uuid4())
        with engine.starting:  # so that concurrent calls can't both use the same name
            return original_start_execution(
                self, state_machine_arn, name, execution_input, trace_header
            )

    def start(self: Any) -> None:
        self.exec_status = ExecutionStatus.RUNNING
        engine.report_status_change(self)
        original_start(self)

    names = "self state_machine_arn name execution_input trace_header"
    original_start_execution = patch_moto(
        StepFunctionsParserBackend, "start_execution", start_execution, names
    )
    original_start = patch_moto(Execution, "start", start, "self")


def _patch_ending(engine: StepFunctionsEngine) -> None:
    """Make StopExecution immediate, and report the end of each execution exactly once."""
    from moto.core.responses import ActionResult
    from moto.stepfunctions.parser.api import ExecutionStatus, HistoryEventType
    from moto.stepfunctions.parser.asl.eval import environment, program_state
    from moto.stepfunctions.parser.backend import execution as executions
    from moto.stepfunctions.responses import StepFunctionResponse

    final_states = (program_state.ProgramStopped, program_state.ProgramTimedOut)

    def set_error(self: Any, error: Any) -> None:
        """Record a failure, unless the execution has already been stopped or has timed out."""
        if not isinstance(self.program_state(), final_states):
            original_set_error(self, error)

    def terminated(self: Any) -> None:
        """Record the result when an interpreter exits, unless its execution was stopped or
        redriven."""
        execution = self.execution
        with engine.ending:
            is_current_worker = execution.exec_worker._execution_communication is self
            if execution.status != RUNNING or not is_current_worker:
                return
            original_terminated(self)
            if execution.status == "TIMED_OUT":
                history.close_history(execution.exec_worker.env, HistoryEventType.ExecutionTimedOut)
        engine.report_status_change(execution)

    def stop(self: Any, stop_date: datetime.datetime, error: str | None, cause: str | None) -> None:
        with engine.ending:
            if self.status != RUNNING:
                return
            env = _wait_for_environment(self)
            env.set_stop(stop_date=stop_date, error=error, cause=cause)
            details = {"executionAbortedEventDetails": {"error": error, "cause": cause}}
            history.close_history(env, HistoryEventType.ExecutionAborted, details)
            self.exec_status = ExecutionStatus.ABORTED
            self.stop_date, self.error, self.cause = stop_date, error, cause
        engine.report_status_change(self)

    def stop_execution(self: Any) -> Any:
        arn = self._get_param("executionArn")
        execution = self.stepfunction_backend.describe_execution(arn)
        now = datetime.datetime.now(tz=datetime.UTC)
        execution.stop(now, self._get_param("error"), self._get_param("cause"))
        return ActionResult({"stopDate": execution.stop_date})

    original_set_error = patch_moto(environment.Environment, "set_error", set_error, "self error")
    worker_channel = executions.BaseExecutionWorkerCommunication
    original_terminated = patch_moto(worker_channel, "terminated", terminated, "self")
    patch_moto(executions.Execution, "stop", stop, "self stop_date error cause")
    patch_moto(StepFunctionResponse, "stop_execution", stop_execution, "self")


def _wait_for_environment(execution: Any) -> Any:
    """Return the interpreter's environment, which the execution's thread creates just after it
    starts."""
    pause = threading.Event()
    while True:
        env = execution.exec_worker.env if execution.exec_worker else None
        if env is not None and env.program_state() is not None:
            return env
        pause.wait(0.001)
