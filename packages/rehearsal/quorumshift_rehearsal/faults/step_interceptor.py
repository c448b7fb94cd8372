"""Intercepts handover steps by wrapping ``Act``, the Lambda function that performs them."""

import threading
from collections import Counter
from collections.abc import Callable
from typing import Any

from awsstage.lambdas.engine import LambdaEngine
from awsstage.lambdas.environment import Outcome
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.steps import HandoverInput, Step
from quorumshift.domain.serialization import from_json
from quorumshift_rehearsal.faults.moments import Moment, Phase

InjectAtStep = Callable[[Step, Callable[[], Outcome]], Outcome]
"""Injects a fault around a step. It receives the step, and a callback that performs the step."""


class StepInterceptor:
    """Counts the handover's steps by kind, and passes the one that matches ``moment`` to
    ``inject``.

    ``labels`` lists the steps so far, such as ``lock-1``.
    """

    def __init__(self, moment: Moment, inject: InjectAtStep) -> None:
        self.labels: list[str] = []
        self._moment = moment
        self._inject = inject
        self._counted_steps: set[object] = set()
        self._count: Counter[str] = Counter()
        self._lock = threading.Lock()

    def watch(self, engine: LambdaEngine, function: str) -> None:
        """Start intercepting invocations. ``function`` is the deployed name of ``Act``."""
        engine.around(function, self._intercept)

    def _intercept(self, event: Any, proceed: Callable[[], Outcome]) -> Outcome:
        """Handle an invocation of ``Act``. Calling ``proceed`` runs the real function."""
        step_json = event["plan"]["plan"]["step"]
        step = from_json(Step, step_json) if step_json else None
        # Handovers with other goals may run before and after the deployment's own.
        to_green = HandoverInput.read(event).goal is Colour.GREEN
        if step is not None and to_green and self._count_and_match(step):
            return self._inject(step, proceed)
        return proceed()

    def _count_and_match(self, step: Step) -> bool:
        """Count the step, and return whether it's the fault's moment. A retry is ignored."""
        with self._lock:
            identity = (step.kind, step.address, step.tasks)
            if identity in self._counted_steps:
                return False
            self._counted_steps.add(identity)
            self._count[step.kind] += 1
            moment = Moment(Phase.STEP, self._count[step.kind], step.kind)
            self.labels.append(str(moment))
            return moment == self._moment
