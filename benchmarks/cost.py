"""What a guard costs: its template's resources and its simulated calls, at AWS's list prices.

The prices are those of us-east-1, without any free tier. Calls of ECS and events of AWS are free.
The few kilobytes of logs and the few messages are left out.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from benchmarks.page import Section, format_caption, format_table
from guard_tests.crash.world import FIRST, RollingWorld
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift_guard.model.state import WATCH_SECONDS
from tests.crash.recording import Invocation
from tests.infra.template import merge_stacks
from tests.sample import FUNCTIONS_OF
from tests.synthesized import OBSERVES, ROLLING, synthesized

MOST_AT_REST = 2.0
DAY, DAYS = 86_400.0, 30
PRICES = {
    "KMS key": 1.0,
    "alarms": 0.10,
    "metrics": 0.30,
    "invocations": 0.20e-6,
    "GB-seconds": 0.0000166667,
    "state transitions": 0.025e-3,
    "traces": 5.0e-6,
    "read units": 0.125e-6,
    "write units": 0.625e-6,
    "dashboard": 3.0,
}
"""Dollars for one, and for a month if it stays. An account's first three dashboards are free."""
_POLLED_METRICS = 3
"""A deployment reports voters, leader changes and lag. A metric is billed by the hour."""
_LEAST_SECONDS = 1.0
"""A simulated invocation has no cold start and computes nothing, so it counts at least so long."""

Counts = Mapping[str, float]


class _Counted(RollingWorld):
    def count(self) -> tuple[Counts, Counts]:
        """Somebody deploys, and after the watch nothing happens for a day. Returns the counts of
        each."""
        self.units = Counter[str]()
        with self._wired():
            self.hub.after(60, lambda: self.begin(FIRST, {}))
            self.hub.after(RECONCILER_INTERVAL_SECONDS, self._keep)
            executions = self.machines.all.values()
            self.hub.run(lambda: any(each.status == "SUCCEEDED" for each in executions), DAY)
            self.hub.run(lambda: False, WATCH_SECONDS + 60)
            deployment, entered = [*self.functions.invocations], self._entered()
            units, self.units = self.units, Counter()
            self.hub.run(lambda: False, DAY)
            rest = self.functions.invocations[len(deployment) :]
            self.hub.close()
        at_rest = _used(rest, self._entered() - entered)
        return {**_used(deployment, entered), **units}, {**at_rest, **self.units}

    def _call(self, api: str, operation: str, arguments: Any) -> Any:
        """DynamoDB counts a consistent read by 4 KB, and a write by 1 KB."""
        answer = super()._call(api, operation, arguments)
        if operation == "get_item":
            self.units["read units"] += math.ceil(len(str(answer)) / 4096)
        elif operation == "put_item":
            self.units["write units"] += math.ceil(len(str(arguments["Item"])) / 1024)
        return answer

    def _entered(self) -> int:
        return sum(len(one.states) for one in self.machines.all.values())


def _used(invocations: Sequence[Invocation], transitions: int) -> Counts:
    specs, ended = FUNCTIONS_OF["rolling"], (one for one in invocations if one.ended < math.inf)
    memory = sum(
        specs[one.state].memory * max(_LEAST_SECONDS, one.ended - one.began) for one in ended
    )
    return {
        "invocations": len(invocations),
        "GB-seconds": memory / 1024,
        "state transitions": transitions,
        "traces": len(invocations),
    }


def _dollars(counts: Counts) -> float:
    return sum(PRICES[what] * count for what, count in counts.items())


def measure(command: str, *, observes: bool = False) -> Section:
    """Three nodes, each a service of its own. ``observes``: the guard only does that."""
    keys = OBSERVES if observes else {}
    kinds = Counter(
        one["Type"] for one in merge_stacks(synthesized(ROLLING, keys))["Resources"].values()
    )
    deployment, day = _Counted(engine="rolling:static,outside" + ",observes" * observes).count()
    pings = kinds["AWS::Lambda::Function"] * DAYS * 2 / 7
    month = Counter({what: count * DAYS for what, count in day.items()})
    month.update(dict.fromkeys(("invocations", "state transitions", "traces"), pings))
    month.update({"KMS key": kinds["AWS::KMS::Key"], "alarms": kinds["AWS::CloudWatch::Alarm"]})
    month["metrics"] = 2  # the gaps and the tolerance
    deployment = {**deployment, "metrics": _POLLED_METRICS / (DAYS * 24)}
    rows = [
        (
            what,
            *(f"{one.get(what, 0):,.0f}: ${PRICES[what] * one.get(what, 0):.3f}" for one in both),
        )
        for both in [(month, deployment)]
        for what in month
    ]
    rows.append(("sum", f"${_dollars(month):.2f}", f"${_dollars(deployment):.3f}"))
    text = (
        f"{format_caption(command)}\n\n"
        f"{format_table(('what', 'a month at rest', 'a deployment'), rows)}\n"
        f"{kinds.total()} resources, {kinds['AWS::IAM::Role']} of them roles. The dashboard adds "
        f"${PRICES['dashboard']:.2f} unless it is one of the account's first three.\n"
    )
    missed = [f"${_dollars(month):.2f} a month"] if _dollars(month) >= MOST_AT_REST else []
    return Section(text, tuple(missed))
