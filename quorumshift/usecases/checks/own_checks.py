"""Asks the checks of a team's own."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.description.checks import OwnCheck
from quorumshift.domain.rollout.checks.own_checks import (
    Answer,
    counted,
    event,
    green_percent,
    judged,
    read_status,
)
from quorumshift.domain.rollout.rollout import HookResult, Rollout
from quorumshift.ports import CheckFunctions, Clock
from quorumshift.ports.traffic import Probe

_PAUSE = 1.0
"""Seconds between two tries."""


@dataclass(frozen=True, slots=True)
class OwnChecks:
    """``checks``: in the order in which they are asked. ``service``: its name. ``family``: of its
    task definitions. ``test_url``: the test listener. The others are described in ``ports``."""

    checks: tuple[OwnCheck, ...]
    service: str
    family: str
    test_url: str
    functions: CheckFunctions
    probe: Probe
    clock: Clock

    def ask(self, rollout: Rollout, so_far: HookResult) -> HookResult:
        """``so_far``, a yes, if all checks say yes too. The first other answer makes it a no, and
        the rest is not asked. Never raises.

        A deployment that ignores the alarms is a way back, which no broken check may block.
        """
        if rollout.ignores_alarms:
            return so_far
        asked = event(self.service, self.family, self.test_url, rollout)
        said: dict[str, Answer] = {}
        for check in self.checks:
            said[check.name] = self._answer(check, asked)
            if not said[check.name].ok:
                break
        return judged(so_far, said, green_percent(rollout))

    def _answer(self, check: OwnCheck, asked: Mapping[str, Any]) -> Answer:
        """Yes or no. What is no answer is tried again while there is time."""
        until = self.clock.now() + check.seconds
        while True:
            answer = self._try(check, asked, until - self.clock.now())
            now = self.clock.now()
            if answer.ok is not None or now + _PAUSE >= until:
                return counted(answer, check.seconds, late=now > until)
            self.clock.sleep(_PAUSE)

    def _try(self, check: OwnCheck, asked: Mapping[str, Any], seconds: float) -> Answer:
        if check.function:
            return self.functions.ask(check.function, asked, seconds)
        seen = self.probe.status(self.test_url.rstrip("/") + check.path, seconds)
        return read_status(seen.code, check.status, seen.text)
