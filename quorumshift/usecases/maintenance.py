"""Stores AWS's notices, and starts the deployments that replace the nodes it is going to stop."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from itertools import takewhile
from typing import Any

from quorumshift.domain.cluster.replacement import task_id
from quorumshift.domain.handover.facts import Facts
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.notices import (
    HEALTH,
    INSTANCE_CHANGED,
    KEPT_SECONDS,
    Home,
    Retirement,
    read_retirement,
)
from quorumshift.domain.maintenance.plan import (
    DUE,
    RECENT_SECONDS,
    Circumstances,
    DuePlan,
    due_text,
    plan_due,
)
from quorumshift.domain.messages.guard import Sender
from quorumshift.domain.messages.notice import nodes_due
from quorumshift.domain.request.request import FOR_MAINTENANCE
from quorumshift.domain.rules import Due, Rule
from quorumshift.ports.deployments import ExecutionSequence
from quorumshift.ports.system import Clock, Journal, Notifier, SentMessages
from quorumshift.ports.tasks import Placements

_DAY = 86_400


def may_make_a_node_due(event: Mapping[str, Any]) -> bool:
    """Whether an event is worth a plan. After a task's event the votes must move first, and the end
    of that execution is one."""
    ended = event.get("source") == "aws.states"
    return ended or event.get("source") == HEALTH or event.get("detail-type") == INSTANCE_CHANGED


def deploy_again(plan: DuePlan) -> dict[str, object]:
    """Return the request of blue/green: the revision that serves. The plan has waited for a freeze
    or an approval for as long as it could. AWS won't wait for a firing alarm either, but a zone
    rebalance can."""
    return {
        "ignoreFiringAlarms": any(node.due is not Due.WRONG_ZONE for node in plan.nodes),
        "approval": False,
        "irreversible": False,
        "overrideFreeze": FOR_MAINTENANCE,
        "whenBusy": "skip",
    }


@dataclass(frozen=True, slots=True)
class Maintainer:
    """``name``: of the cluster, for messages. ``plans``: what ``status`` shows. ``deploys``: the
    executions of ``deploy``. ``configured``: returns the circumstances that the keys decide."""

    name: Sender
    home: Home
    tasks: Placements
    notices: Journal[Retirement]
    plans: Journal[DuePlan]
    deploys: ExecutionSequence
    configured: Callable[[], Circumstances]
    notifier: Notifier
    sent: SentMessages
    clock: Clock

    def remember(self, event: Mapping[str, Any]) -> None:
        """Store the event if it is a notice that may concern the cluster."""
        if not (notice := read_retirement(event, self.home, self.clock.now())):
            return
        with contextlib.suppress(Exception):  # it must be stored; then it concerns all tasks
            named = (one for one in self.tasks.placements() if task_id(one.task) in notice.tasks)
            notice = replace(notice, itemised=tuple(sorted({one.service for one in named})))
        self.notices.write(notice)
        self.notices.wait_until_readable()

    def run(
        self, facts: Facts, request: Callable[[DuePlan], Mapping[str, object]], *, busy: bool
    ) -> str:
        """Replace the first due node, or report why it waits. Returns the name of the execution, if
        one was started. ``request``: returns what the engine needs to deploy a service again."""
        plan, last = self.plan(facts, busy=busy)
        if not plan.nodes:
            return ""
        name = ""
        if plan.rule is None:
            given = json.dumps({**plan.description({}), **request(plan)})
            name = self.deploys.start_after(last.name, DUE, given)
        elif (cause := plan.cause_to_report()) and not self.sent.was_sent(cause):
            found = nodes_due(self.name, f"{due_text(plan.nodes)} {plan.why}")
            self.notifier.notify(found)
            self.sent.claim(cause)
        self.plans.write(plan)
        return name

    def plan(
        self, facts: Facts, *, busy: bool, held: bool = False, failing: bool = False
    ) -> tuple[DuePlan, LastExecution]:
        """Read which nodes are due, and why they wait. If there are any, also the last
        execution."""
        since = self.clock.now() - KEPT_SECONDS
        notices = list(takewhile(lambda one: one.at > since, self.notices.newest_first(since)))
        placements, given = self.tasks.placements(), self.configured()
        if not (draft := plan_due(facts, placements, notices, given)).nodes:
            return draft, LastExecution()
        last = self.deploys.last()
        ended = last.stopped if last.name.startswith(f"{DUE}-") else None
        given = replace(
            given,
            busy=busy or last.running or self.deploys.last("RUNNING").running,
            held=held and not last.running,
            failing=failing,
            failed_at=None if last.succeeded else ended,
        )
        if draft.nodes[0].due is Due.WRONG_ZONE:
            tried = self.deploys.last_of(DUE, self.clock.now() - _DAY)
            given = replace(given, replaced_at=tried.stopped)
        return plan_due(facts, placements, notices, given), last

    def why_hold_must_end(self) -> str:
        """Say which nodes cannot wait for a held deployment any longer; empty: none."""
        plan = next(self.plans.newest_first(self.clock.now() - RECENT_SECONDS), None)
        waits = plan and plan.rule is Rule.HELD and plan.is_recent(self.clock.now())
        return due_text(plan.nodes).rstrip(".") if plan and waits and plan.is_urgent else ""
