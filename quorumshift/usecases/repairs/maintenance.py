"""Stores AWS's retirement notices, and starts deployments to replace the affected nodes.

A node is *due* if it needs replacing, for example because AWS is going to stop it or it's in the
wrong Availability Zone. The names of the executions that replace such nodes start with ``DUE``.
"""

import contextlib
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from itertools import takewhile
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.notices import (
    HEALTH,
    INSTANCE_CHANGED,
    NOTICE_RETENTION_SECONDS,
    ClusterLocation,
    Retirement,
    parse_retirement,
)
from quorumshift.domain.maintenance.plan import (
    DUE,
    MAX_PLAN_AGE_SECONDS,
    Circumstances,
    DuePlan,
    describe_due_voters,
    plan_due_replacements,
)
from quorumshift.domain.messages.guard import Sender
from quorumshift.domain.messages.notice import build_nodes_due_notice
from quorumshift.domain.request.request import FOR_MAINTENANCE
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.ports.deployments import ExecutionSequence
from quorumshift.ports.system import Clock, Journal, Notifier, SentMessages
from quorumshift.ports.tasks import Placements

_DAY_SECONDS = 86_400


def may_make_a_node_due(event: Mapping[str, Any]) -> bool:
    """Return whether this EventBridge event calls for checking which nodes need replacing.

    A task's state change doesn't, because the votes must move first. The end of the execution that
    moves them triggers the check instead.
    """
    execution_ended = event.get("source") == "aws.states"
    return (
        execution_ended
        or event.get("source") == HEALTH
        or event.get("detail-type") == INSTANCE_CHANGED
    )


def build_redeploy_request(plan: DuePlan) -> dict[str, object]:
    """Build the blue/green request that replaces nodes by redeploying the serving revision.

    It skips freezes and approvals, because the plan has already waited for those as long as it
    could. It also ignores firing alarms, unless it only rebalances zones, which can wait.
    """
    return {
        "ignoreFiringAlarms": any(
            node.due is not ReplacementReason.WRONG_ZONE for node in plan.nodes
        ),
        "approval": False,
        "irreversible": False,
        "overrideFreeze": FOR_MAINTENANCE,
        "whenBusy": "skip",
    }


@dataclass(frozen=True, slots=True)
class Maintainer:
    """Replaces nodes before AWS stops them.

    ``name``: identifies the cluster in messages.
    ``home``: the account, region, ECS cluster and services in which the nodes run.
    ``plans``: stores the plans, which ``quorumshift status`` shows.
    ``deploys``: starts and lists deploy executions.
    ``configured``: returns the settings that can delay a replacement, such as a freeze.
    """

    name: Sender
    home: ClusterLocation
    tasks: Placements
    notices: Journal[Retirement]
    plans: Journal[DuePlan]
    deploys: ExecutionSequence
    configured: Callable[[], Circumstances]
    notifier: Notifier
    sent: SentMessages
    clock: Clock

    def store_retirement_notice(self, event: Mapping[str, Any]) -> None:
        """Store the event if it's an AWS Health retirement notice that may affect the cluster's
        tasks.

        The stored notice lists the services whose tasks it names. If they can't be looked up, the
        notice is stored anyway, and applies to all tasks.
        """
        if not (notice := parse_retirement(event, self.home, self.clock.now())):
            return
        with contextlib.suppress(Exception):
            affected = (
                placement
                for placement in self.tasks.placements()
                if arn_suffix(placement.task) in notice.tasks
            )
            notice = replace(
                notice, itemised=tuple(sorted({placement.service for placement in affected}))
            )
        self.notices.write(notice)
        self.notices.wait_until_readable()

    def run(
        self,
        analysis: ClusterAnalysis,
        request: Callable[[DuePlan], Mapping[str, object]],
        *,
        busy: bool,
    ) -> str:
        """Start a deployment for the nodes that are due for replacement, or report why it must
        wait.

        ``request`` builds the engine's part of the deployment request. Returns the new execution's
        name, or an empty string if none was started.

        ``plan.rule`` is the rule that delays the replacement, if any.
        """
        plan, last_execution = self.plan(analysis, busy=busy)
        if not plan.nodes:
            return ""
        name = ""
        if plan.rule is None:
            execution_input = json.dumps({**plan.build_request_fields(names={}), **request(plan)})
            name = self.deploys.start_after(last_execution.name, DUE, execution_input)
        # The key is empty for a delay that needs no alert.
        elif (cause := plan.build_alert_key()) and not self.sent.was_sent(cause):
            notification = build_nodes_due_notice(
                self.name, f"{describe_due_voters(plan.nodes)} {plan.why}"
            )
            self.notifier.notify(notification)
            self.sent.claim(cause)
        self.plans.write(plan)
        return name

    def plan(
        self, analysis: ClusterAnalysis, *, busy: bool, held: bool = False, failing: bool = False
    ) -> tuple[DuePlan, LastExecution]:
        """Work out which nodes are due for replacement, and whether anything delays that.

        ``busy`` means that a deployment or an execution is in progress, ``held`` that a deployment
        is held, and ``failing`` that recently started tasks are failing.

        Returns the plan and the latest deploy execution, which is read only if a node is due.
        """
        since = self.clock.now() - NOTICE_RETENTION_SECONDS
        notices = list(
            takewhile(lambda notice: notice.at > since, self.notices.newest_first(since))
        )
        placements = self.tasks.placements()
        circumstances = self.configured()
        if not (draft := plan_due_replacements(analysis, placements, notices, circumstances)).nodes:
            return draft, LastExecution()
        last_execution = self.deploys.last()
        # Only a failed replacement counts for ``failed_at``, not any other failed deployment.
        ended_at = last_execution.stopped if last_execution.name.startswith(f"{DUE}-") else None
        circumstances = replace(
            circumstances,
            busy=busy or last_execution.running or self.deploys.last("RUNNING").running,
            held=held and not last_execution.running,
            failing=failing,
            failed_at=None if last_execution.succeeded else ended_at,
        )
        if draft.nodes[0].due is ReplacementReason.WRONG_ZONE:
            # Only zone rebalancing has to wait after an earlier replacement.
            last_attempt = self.deploys.last_of(DUE, self.clock.now() - _DAY_SECONDS)
            circumstances = replace(circumstances, replaced_at=last_attempt.stopped)
        return plan_due_replacements(analysis, placements, notices, circumstances), last_execution

    def why_hold_must_end(self) -> str:
        """Describe the nodes whose replacement is too urgent to wait for a held deployment, or
        return an empty string if there are none."""
        plan = next(self.plans.newest_first(self.clock.now() - MAX_PLAN_AGE_SECONDS), None)
        is_held = plan and plan.rule is Rule.HELD and plan.is_recent(self.clock.now())
        return (
            describe_due_voters(plan.nodes).rstrip(".")
            if plan and is_held and plan.is_urgent
            else ""
        )
