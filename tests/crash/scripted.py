"""Two ways for a test to script the crash matrix's simulation.

:func:`run_deployment` runs a whole deployment under the invariant checks. :class:`Stepped` runs
only the functions that the test calls.
"""

from __future__ import annotations

import json
import os
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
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
from tests.crash.hub import FOREVER
from tests.crash.machines import DEPLOY, HANDOVER, Execution, definition
from tests.crash.service import LOST, Task
from tests.crash.world import FIRST, World
from tests.sample import EXECUTION, REPOSITORY
from tests.workflows.interpreter import place, run, through_json

B1, B2, B3 = BLUE = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
G1, G2, G3 = GREEN = ("10.1.0.1", "10.1.0.2", "10.1.0.3")
DEPLOYMENT = "d-000000001"
IMAGE = f"{REPOSITORY}@sha256:{'3' * 64}"
"""What does not run yet: it becomes revision 12."""
DOWN, DENIED = refusal("InternalError", status=500), refusal("AccessDeniedException")
NO_FINAL_NOTIFICATION = f"told {FIRST}"
"""The invariant check that fails if the first execution's result is never sent."""

Before = Callable[["Scripted", str, int], object]
"""Gets the world, a function that is about to run, and how often it has been invoked. It may change
the world, or raise in place of the function."""


class Dead(Exception):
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

    def task(self, address: str) -> Task:
        return next(one for one in self.service.tasks if one.address == address)

    def lose(self, *addresses: str) -> None:
        """These tasks end, and ECS starts others."""
        for address in addresses:
            self.service.end(self.task(address), LOST)

    def silence(self, *addresses: str, up: bool = False) -> None:
        """These nodes do not answer, and their tasks run."""
        for node in self.cluster.nodes.values():
            node.up = up if node.address in addresses else node.up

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
    calls since the last :meth:`reach`.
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

    def call(self, function: str, event: Any = None, seconds: int = 0) -> Any:
        """Run a function. Without ``seconds`` to run, it tries each call of AWS once."""
        context = Context(self.hub, self.hub.now + seconds) if seconds else None
        return through_json(handler(function)(through_json(event or {}), context))

    def run_state(self, name: str, seconds: int = 0) -> Any:
        """Run a state of ``deploy``, and keep its result where the state machine does."""
        result = self.call(name, self.state, seconds)
        self.state = place(self.state, definition(DEPLOY)["States"][name]["ResultPath"], result)
        return result

    def validate(self, **request: Any) -> Any:
        """Begin the first execution with this request."""
        self.begin(FIRST, request)
        self.state = {"input": request, "execution": EXECUTION}
        return self.run_state("ValidateRequest")

    def deploy(self, hook: str = "AfterAllowTraffic", **request: Any) -> None:
        """Create a deployment, and :meth:`reach` a hook."""
        self._wanted = hook
        self.validate(**(request or {"image": IMAGE}))
        self.run_state("RegisterTaskDefinition")
        self.run_state("CreateDeployment")
        self.reach(hook)

    def reach(self, hook: str) -> None:
        """Let the engine go on until it waits for this hook."""
        if self._waits and (question := self.event.get("LifecycleEventHookExecutionId")):
            self.engine.answer(self.deployment, question, "Succeeded")  # unless it has its answer
        self._wanted, self._waits = hook, ""
        self.hub.run(lambda: self._waits == hook, 600)
        assert self._waits == hook
        self.aws_calls.clear()

    def invoke_hook(self, seconds: int = 0, **more: Any) -> str:
        """Invoke the pending hook. Return the status that the engine gets, or an empty string."""
        return self.call(self._waits, self.event | more, seconds).get(
            "hookStatus", self.reported_status
        )

    @property
    def reported_status(self) -> str:
        """The status that the latest hook has reported to CodeDeploy, or an empty string."""
        return self.deployment.answers.get(self.event.get("LifecycleEventHookExecutionId", ""), "")

    def stop(self) -> None:
        """The operator stops the deployment. Its rollback begins two seconds later."""
        self.engine.stop(self.deployment)
        self.sleep(0)

    def succeed(self) -> None:
        """The deployment has succeeded, whatever was left to do."""
        self.deployment.status = "Succeeded"

    def lock(self, *addresses: str, minutes: int = 120) -> None:
        """With a record, as an earlier function has left them."""
        until = self.hub.now + 60 * minutes
        for task in map(self.task, addresses):
            task.tags[TAG] = LockRecord(until, None).text()
            self.service.lock(task, until)

    def minutes_locked(self, address: str) -> int:
        return round(((self.task(address).locked_until or 0) - self.hub.now) / 60)

    def admit(self, *addresses: str, votes: bool = False) -> None:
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
