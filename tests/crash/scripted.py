"""Two ways for a test to script the crash matrix's simulation.

:func:`run_deployment` runs a whole deployment under the invariant checks. :class:`Stepped` runs
only the functions that the test calls.
"""

import json
import os
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Any
from unittest import mock

import tasks.wiring
from quorumshift.domain.handover.lock_record import TAG, LockRecord
from quorumshift.names import HOOKS
from tests.adapters.aws.api import make_client_error
from tests.crash.engine import Deployment
from tests.crash.faults import read
from tests.crash.functions import Context, handler
from tests.crash.machines import DEPLOY, HANDOVER, Execution, definition
from tests.crash.service import LOST, Task
from tests.crash.virtual_time import FOREVER
from tests.crash.world import FIRST, World
from tests.sample import DEFINITION, EXECUTION, REPOSITORY
from tests.workflows.interpreter import run, through_json, write_path

BLUE_1, BLUE_2, BLUE_3 = BLUE = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
GREEN_1, GREEN_2, GREEN_3 = GREEN = ("10.1.0.1", "10.1.0.2", "10.1.0.3")
DEPLOYMENT = "d-000000001"
HANDOVER_TO_GREEN, HANDOVER_TO_BLUE = "green", "blue-1"
"""The keys of ``Scripted.handovers`` for the first handover in each direction."""
AFTER_BAKE = {"hookDetails": {"waited": 300}}
"""The part of ECS's event that tells the last hook that green has served for five minutes."""
HAD_DEPLOYMENT = "touched"
"""The key in a cleanup's result that says whether the execution had created a deployment."""
IMAGE = f"{REPOSITORY}@sha256:{'3' * 64}"
"""The new image that tests deploy. It becomes revision 12, and the service starts on 11."""
SERVER_ERROR, ACCESS_DENIED = (
    make_client_error("InternalError", status=500),
    make_client_error("AccessDeniedException"),
)
NO_FINAL_NOTIFICATION = f"told {FIRST}"
"""The invariant check that fails if the first execution's result is never sent."""

Before = Callable[["Scripted", str, int], object]
"""A callback that runs before each invocation, with the simulation, the function's name and its
invocation count (from 1). It can change the simulation, or raise in place of the function."""


class FunctionCrash(Exception):
    """A Lambda function's process has exited. ``asl`` is the error name in Step Functions."""

    asl = "Runtime.ExitError"


class Scripted(World):
    """A simulation with helpers that let a test inspect and change it."""

    def configure(self, **changes: Any) -> None:
        """Change the settings of the functions."""
        self.settings = replace(self.settings, **changes)

    def answer(self, call: str, answer: Any) -> Callable[[], None]:
        """Stub ``api.operation`` with a response, an exception, or a function that returns either.
        Return a function that removes the stub."""
        api, operation = call.split(".")
        operations = self.aws.operations.setdefault(api, {})
        before = dict(operations)

        def respond(**arguments: Any) -> Any:
            response = answer(**arguments) if callable(answer) else answer
            if isinstance(response, Exception):
                raise response
            return response

        operations[operation] = respond
        return lambda: operations.update({operation: before[operation]})

    def fail_once(self, call: str, error: Exception) -> None:
        """Make only the next call of ``api.operation`` raise ``error``."""

        def fail(**_: Any) -> Exception:
            restore()
            return error

        restore = self.answer(call, fail)

    def delay_logs(self, seconds: float) -> None:
        """Make each new log entry readable only after this delay."""
        put = self.aws.operations["logs"]["put_log_events"]

        def put_later(**request: Any) -> dict[str, Any]:
            self.after_seconds(seconds, lambda: put(**request))
            return {}

        self.answer("logs.put_log_events", put_later)

    def after_seconds(self, seconds: float, action: Callable[[], object]) -> None:
        """Schedule ``action`` for this many simulated seconds from now."""
        self.hub.after(seconds, action)

    def run_for(self, seconds: float) -> None:
        """Run the simulation for this long, or until nothing is scheduled."""
        self.run_until(lambda: False, timeout=seconds)

    def run_until(self, condition: Callable[[], bool], timeout: float) -> None:
        """Run the simulation until ``condition`` is true. A timeout isn't an error."""
        self.hub.run(condition, timeout)

    @contextmanager
    def checking_invariants(self) -> Iterator[None]:
        """Connect the handlers to this simulation. Afterwards, shut it down and assert that no
        invariant was violated."""
        with self._wired():
            yield
            self.hub.close()
        assert self.watcher.wrong == {}, self.watcher.wrong

    def deploy_with_another_tool(self) -> None:
        """Create a deployment of the old revision that belongs to no execution."""
        self.engine.create("by hand", f"{DEFINITION}11", ignores_alarms=False)

    def execution(self, name: str) -> Execution:
        """Return the ``deploy`` execution with this name."""
        return self.machines.all[f"{DEPLOY}/{name}"]

    def task(self, address: str) -> Task:
        return next(task for task in self.service.tasks if task.address == address)

    def lose(self, *addresses: str) -> None:
        """Stop these tasks as a Spot interruption does. ECS then replaces them."""
        for address in addresses:
            self.service.end(self.task(address), LOST)

    def make_unresponsive(self, *addresses: str) -> None:
        """Make these nodes stop responding, while their tasks keep running."""
        self._set_responsive(addresses, responsive=False)

    def make_responsive(self, *addresses: str) -> None:
        """Make these nodes respond again."""
        self._set_responsive(addresses, responsive=True)

    def _set_responsive(self, addresses: tuple[str, ...], *, responsive: bool) -> None:
        for node in self.cluster.nodes.values():
            if node.address in addresses:
                node.up = responsive

    @property
    def now(self) -> float:
        """The simulated time, in epoch seconds."""
        return self.hub.now

    @property
    def deploy_execution(self) -> Execution:
        """The first execution of the ``deploy`` state machine."""
        return self.first

    @property
    def deployments(self) -> dict[str, Deployment]:
        """Every deployment that was created, by ID."""
        return self.engine.all

    @property
    def serving_image(self) -> str:
        return self.aws.source.revisions[self.service.primary.revision]

    @property
    def deployment(self) -> Deployment:
        return self.engine.all[DEPLOYMENT]

    @property
    def voters(self) -> set[str]:
        return {node.address for node in self.cluster.voters()}

    @property
    def locked(self) -> set[str]:
        return {task.address for task in self.service.tasks if task.locked(self.hub.now)}

    @property
    def messages(self) -> list[str]:
        return [text for _, _, text in self.aws.messages]

    @property
    def evidence(self) -> list[dict[str, Any]]:
        """The first deployment's evidence log entries."""
        return [*map(json.loads, self.aws.logs.streams.get(DEPLOYMENT, ()))]

    @property
    def handovers(self) -> dict[str, Execution]:
        """The handover executions, by name without the first deployment's ID, such as ``green``."""
        executions = (
            execution for execution in self.machines.all.values() if execution.machine == HANDOVER
        )
        return {
            execution.name.removeprefix(f"{DEPLOYMENT}-"): execution for execution in executions
        }

    @property
    def end(self) -> tuple[str, str]:
        """The last state of the first execution, and its error."""
        assert self.first.ended is not None
        return self.first.ended.at, self.first.ended.error

    @property
    def cause(self) -> str:
        assert self.first.ended is not None
        return self.first.ended.cause


def outage(api: str, *, at_second: int, duration: int) -> str:
    """Return the fault that takes an AWS API down for ``duration`` seconds."""
    return f"outage:{api}@{at_second}+{duration}"


def run_deployment(
    faults: str = "",
    before: Before = lambda world, function, times: None,
    *,
    request: Any = mock.sentinel,
    engine: str = "codedeploy",
    expected_violations: tuple[str, ...] = (),
    **settings: Any,
) -> Scripted:
    """Run a whole deployment, and check that it violates only the expected invariants.

    The test must check how the deployment ends, because that depends on what ``before`` does.
    """
    world, times = Scripted(read(faults), engine=engine, strict=True), Counter[str]()
    world.configure(**settings)
    world.request = {"image": IMAGE} if request is mock.sentinel else request

    def load_handler(function: str) -> Any:
        times[function] += 1
        before(world, function, times[function])
        return handler(function)

    with mock.patch("tests.crash.functions.handler", load_handler):
        result = world.run()
    assert set(result.kinds) - {"deployed"} == set(expected_violations), result.wrong
    return world


class _StateReached(Exception):
    """An execution has come to the state at which the test takes over."""


class Stepped(Scripted):
    """A simulation in which the test invokes each Lambda function itself.

    ECS, the engine and Raft advance whenever the test or a handler sleeps. Executions don't run,
    and events aren't delivered. Hooks succeed without running, up to the one that the test waits
    for.

    ``state``: the ``deploy`` execution's data.
    ``event``: the pending hook's event.
    ``aws_calls``: the calls since the last :meth:`advance_to_hook`.
    """

    def __init__(self, engine: str = "codedeploy") -> None:
        super().__init__(engine=engine)
        self.state: dict[str, Any] = {}
        self.event: dict[str, Any] = {}
        self.aws_calls: list[tuple[str, Any]] = []
        self._wanted = self._waits = ""
        vars(self.calls)["make"] = self._make
        vars(self.functions).update(_run=self._invoked, pause=self.sleep)
        vars(self.machines)["_go"] = lambda *_: None

    def configure(self, **changes: Any) -> None:
        """Change the functions' settings, and make the next invocation a cold start."""
        for name in self.settings.environment():
            del os.environ[name]
        super().configure(**changes)
        os.environ.update(self.settings.environment())
        tasks.wiring.wiring.cache_clear()

    def sleep(self, seconds: float) -> None:
        self.hub.after(seconds, lambda: None)
        self.hub.run(lambda: False, seconds)

    def call(self, function: str, event: Any = None, lambda_timeout: int = 0) -> Any:
        """Invoke a handler. Without a ``lambda_timeout``, it has no time to retry AWS calls."""
        context = Context(self.hub, self.hub.now + lambda_timeout) if lambda_timeout else None
        return through_json(handler(function)(through_json(event or {}), context))

    def run_state(self, name: str, lambda_timeout: int = 0) -> Any:
        """Run a state of ``deploy``, and keep its result where the state machine does."""
        result = self.call(name, self.state, lambda_timeout)
        self.state = write_path(
            self.state, definition(DEPLOY)["States"][name]["ResultPath"], result
        )
        return result

    def validate_request(self, **request: Any) -> Any:
        """Begin the first execution with this request."""
        self.begin(FIRST, request)
        self.state = {"input": request, "execution": EXECUTION}
        return self.run_state("ValidateRequest")

    def deploy(self, until_hook: str = "AfterAllowTraffic", **request: Any) -> None:
        """Create a deployment, and run it until the engine waits for ``until_hook``."""
        self._wanted = until_hook
        self.validate_request(**(request or {"image": IMAGE}))
        self.run_state("RegisterTaskDefinition")
        self.run_state("CreateDeployment")
        self.advance_to_hook(until_hook)

    def deploy_until_last_hook(self, **request: Any) -> None:
        """Deploy until green has all the traffic, and blue still has all the votes."""
        self.deploy("AfterAllowTraffic", **request)

    def advance_to_hook(self, hook: str) -> None:
        """Let the pending hook succeed, and run the engine until it waits for this hook."""
        if self._waits and (hook_id := self.event.get("LifecycleEventHookExecutionId")):
            self.engine.answer(self.deployment, hook_id, "Succeeded")  # ignored if already set
        self._wanted, self._waits = hook, ""
        self.hub.run(lambda: self._waits == hook, 600)
        assert self._waits == hook
        self.aws_calls.clear()

    def invoke_hook(self, lambda_timeout: int = 0, **event_fields: Any) -> str:
        """Invoke the pending hook. Return the status that the engine gets, or an empty string."""
        return self.call(self._waits, self.event | event_fields, lambda_timeout).get(
            "hookStatus", self.reported_status
        )

    @property
    def reported_status(self) -> str:
        """The status that the latest hook has reported to CodeDeploy, or an empty string."""
        return self.deployment.answers.get(self.event.get("LifecycleEventHookExecutionId", ""), "")

    def stop_deployment(self) -> None:
        """The operator stops the deployment. Its rollback begins two seconds later."""
        self.engine.stop(self.deployment)
        self.sleep(0)

    def ignore_all_alarms(self) -> None:
        """Make the deployment look as if it had been requested with ``ignoreAlarms``."""
        self.deployment.description = self.deployment.description.replace(" ignores:none", "")

    def mark_deployment_succeeded(self) -> None:
        """Set the deployment's status to Succeeded, without running its remaining stages."""
        self.deployment.status = "Succeeded"

    def lock(self, *addresses: str, minutes: int = 120) -> None:
        """Lock these tasks and tag them with a lock record, as an earlier function would have."""
        until = self.hub.now + 60 * minutes
        for task in map(self.task, addresses):
            task.tags[TAG] = LockRecord(until, None).text()
            self.service.lock(task, until)

    def unlock(self, address: str) -> None:
        """Remove a task's protection, as someone outside quorumshift might."""
        self.service.lock(self.task(address), None)

    def minutes_locked(self, address: str) -> int:
        return round(((self.task(address).locked_until or 0) - self.hub.now) / 60)

    def add_members(self, *addresses: str, votes: bool = False) -> None:
        """Add these nodes as learners, or as voters with ``votes``, without a handover."""
        for address in addresses:
            self._call("raft", "admit", (address, BLUE, 0))
            self.sleep(7)  # etcd's five seconds
            if votes:
                self._call("raft", "promote", (str(len(self.cluster.nodes)), BLUE, 0))

    def run_handover(self, until: str = "") -> Execution:
        """Run the newest handover to its end, or until it is about to enter a state."""
        *_, execution = self.handovers.values()

        def entered(name: str, data: Any) -> None:
            execution.state, execution.data = name, data
            if name == until:
                raise _StateReached

        with suppress(_StateReached):
            asl, handover_input = definition(HANDOVER), json.loads(execution.given)
            execution.ended = run(asl, handover_input, self.call, {}, self.sleep, told=entered)
            execution.status, execution.stopped = (
                "FAILED" if execution.ended.error else "SUCCEEDED",
                self.hub.now,
            )
        return execution

    def list_calls(self, operation: str) -> list[Any]:
        """The arguments of each call of one operation."""
        return [arguments for name, arguments in self.aws_calls if name == operation]

    def _make(self, api: str, operation: str, arguments: Any) -> Any:
        self.aws_calls.append((operation, arguments))
        self.sleep(0)
        return self._call(api, operation, arguments)

    def _invoked(self, function: str, event: Any, until: float) -> Any:
        """Replace the handlers: block in the hook that the test waits for, and pass the others."""
        if function not in HOOKS:
            return {}
        if function == self._wanted and event.get("lifecycleStage", "PRE_")[:4] in ("PRE_", "POST"):
            self._waits, self.event = function, event
            self.hub.sleep(FOREVER)
        if hook_id := event.get("LifecycleEventHookExecutionId"):
            self.engine.answer(self.engine.all[event["DeploymentId"]], hook_id, "Succeeded")
        return {"hookStatus": "SUCCEEDED"}
