"""Two ways for a test to script the crash matrix's simulation.

:func:`run_deployment` runs a whole deployment under the invariant checks. :class:`Stepped` runs
only the functions that the test calls.
"""

from __future__ import annotations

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
from tests.adapters.aws.api import refusal
from tests.crash.engine import Deployment
from tests.crash.faults import read
from tests.crash.functions import Context, handler
from tests.crash.machines import DEPLOY, HANDOVER, Execution, definition
from tests.crash.service import LOST, Task
from tests.crash.virtual_time import FOREVER
from tests.crash.world import FIRST, World
from tests.sample import DEFINITION, EXECUTION, REPOSITORY
from tests.workflows.interpreter import place, run, through_json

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
"""What does not run yet: it becomes revision 12."""
SERVER_ERROR, ACCESS_DENIED = refusal("InternalError", status=500), refusal("AccessDeniedException")
NO_FINAL_NOTIFICATION = f"told {FIRST}"
"""The invariant check that fails if the first execution's result is never sent."""

Before = Callable[["Scripted", str, int], object]
"""Gets the world, a function that is about to run, and how often it has been invoked. It may change
the world, or raise in place of the function."""


class FunctionCrash(Exception):
    """The process of a function has ended. ``asl``: the error that Step Functions makes of it."""

    asl = "Runtime.ExitError"


class Scripted(World):
    """What a test reads from the world, and changes in it."""

    def configure(self, **changes: Any) -> None:
        """Change the settings of the functions."""
        self.settings = replace(self.settings, **changes)

    def answer(self, call: str, answer: Any) -> Callable[[], None]:
        """From now on ``api.operation`` gets a value, an error, or what a function returns.
        Returns how to undo that."""
        api, operation = call.split(".")
        operations = self.aws.operations.setdefault(api, {})
        before = dict(operations)

        def answers(**given: Any) -> Any:
            found = answer(**given) if callable(answer) else answer
            if isinstance(found, Exception):
                raise found
            return found

        operations[operation] = answers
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
        return next(one for one in self.service.tasks if one.address == address)

    def lose(self, *addresses: str) -> None:
        """These tasks end, and ECS starts others."""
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
        return {one.address for one in self.cluster.voters()}

    @property
    def locked(self) -> set[str]:
        return {one.address for one in self.service.tasks if one.locked(self.hub.now)}

    @property
    def messages(self) -> list[str]:
        return [text for _, _, text in self.aws.messages]

    @property
    def evidence(self) -> list[dict[str, Any]]:
        """What was logged about the first deployment."""
        return [*map(json.loads, self.aws.logs.streams.get(DEPLOYMENT, ()))]

    @property
    def handovers(self) -> dict[str, Execution]:
        """By name, without the first deployment's id: ``green``, ``blue-1``."""
        found = (one for one in self.machines.all.values() if one.machine == HANDOVER)
        return {one.name.removeprefix(f"{DEPLOYMENT}-"): one for one in found}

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

    def meddled(function: str) -> Any:
        times[function] += 1
        before(world, function, times[function])
        return handler(function)

    with mock.patch("tests.crash.functions.handler", meddled):
        ran = world.run()
    assert set(ran.kinds) - {"deployed"} == set(expected_violations), ran.wrong
    return world


class _Reached(Exception):
    """An execution has come to the state at which the test takes over."""


class Stepped(Scripted):
    """ECS, the engine and Raft go on whenever somebody sleeps. Executions do not move, events
    reach nobody, and every hook passes unasked, up to the one that the test wants to call.

    ``state``: the data of ``deploy``. ``event``: of the hook that waits. ``aws_calls``: the
    calls since the last :meth:`advance_to_hook`.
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
        """The next call is a cold start."""
        for name in self.settings.environment():
            del os.environ[name]
        super().configure(**changes)
        os.environ.update(self.settings.environment())
        tasks.wiring.wiring.cache_clear()

    def sleep(self, seconds: float) -> None:
        self.hub.after(seconds, lambda: None)
        self.hub.run(lambda: False, seconds)

    def call(self, function: str, event: Any = None, lambda_timeout: int = 0) -> Any:
        """Run a function. Without ``lambda_timeout`` to run, it tries each call of AWS once."""
        context = Context(self.hub, self.hub.now + lambda_timeout) if lambda_timeout else None
        return through_json(handler(function)(through_json(event or {}), context))

    def run_state(self, name: str, lambda_timeout: int = 0) -> Any:
        """Run a state of ``deploy``, and keep its result where the state machine does."""
        result = self.call(name, self.state, lambda_timeout)
        self.state = place(self.state, definition(DEPLOY)["States"][name]["ResultPath"], result)
        return result

    def validate_request(self, **request: Any) -> Any:
        """Begin the first execution with this request."""
        self.begin(FIRST, request)
        self.state = {"input": request, "execution": EXECUTION}
        return self.run_state("ValidateRequest")

    def deploy(self, until_hook: str = "AfterAllowTraffic", **request: Any) -> None:
        """Create a deployment, and :meth:`advance_to_hook` a hook."""
        self._wanted = until_hook
        self.validate_request(**(request or {"image": IMAGE}))
        self.run_state("RegisterTaskDefinition")
        self.run_state("CreateDeployment")
        self.advance_to_hook(until_hook)

    def deploy_until_last_hook(self, **request: Any) -> None:
        """Deploy until green has all the traffic, and blue still has all the votes."""
        self.deploy("AfterAllowTraffic", **request)

    def advance_to_hook(self, hook: str) -> None:
        """Let the engine go on until it waits for this hook."""
        if self._waits and (question := self.event.get("LifecycleEventHookExecutionId")):
            self.engine.answer(self.deployment, question, "Succeeded")  # unless it has its answer
        self._wanted, self._waits = hook, ""
        self.hub.run(lambda: self._waits == hook, 600)
        assert self._waits == hook
        self.aws_calls.clear()

    def invoke_hook(self, lambda_timeout: int = 0, **more: Any) -> str:
        """Invoke the pending hook. Return the status that the engine gets, or an empty string."""
        return self.call(self._waits, self.event | more, lambda_timeout).get(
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

    def mark_deployment_succeeded(self) -> None:
        """The deployment has succeeded, whatever was left to do."""
        self.deployment.status = "Succeeded"

    def lock(self, *addresses: str, minutes: int = 120) -> None:
        """With a record, as an earlier function has left them."""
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
        """These nodes join without a handover."""
        for address in addresses:
            self._call("raft", "admit", (address, BLUE, 0))
            self.sleep(7)  # etcd's five seconds
            if votes:
                self._call("raft", "promote", (str(len(self.cluster.nodes)), BLUE, 0))

    def run_handover(self, until: str = "") -> Execution:
        """Run the newest handover to its end, or until it is about to enter a state."""
        *_, one = self.handovers.values()

        def entered(name: str, data: Any) -> None:
            one.state, one.data = name, data
            if name == until:
                raise _Reached

        with suppress(_Reached):
            asl, given = definition(HANDOVER), json.loads(one.given)
            one.ended = run(asl, given, self.call, {}, self.sleep, told=entered)
            one.status, one.stopped = "FAILED" if one.ended.error else "SUCCEEDED", self.hub.now
        return one

    def list_calls(self, operation: str) -> list[Any]:
        """The arguments of each call of one operation."""
        return [given for name, given in self.aws_calls if name == operation]

    def _make(self, api: str, operation: str, given: Any) -> Any:
        self.aws_calls.append((operation, given))
        self.sleep(0)
        return self._call(api, operation, given)

    def _invoked(self, function: str, event: Any, until: float) -> Any:
        if function not in HOOKS:
            return {}
        if function == self._wanted and event.get("lifecycleStage", "PRE_")[:4] in ("PRE_", "POST"):
            self._waits, self.event = function, event
            self.hub.sleep(FOREVER)
        if question := event.get("LifecycleEventHookExecutionId"):
            self.engine.answer(self.engine.all[event["DeploymentId"]], question, "Succeeded")
        return {"hookStatus": "SUCCEEDED"}
