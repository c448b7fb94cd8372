"""Checks a finished blue/green run: how its executions ended, its notifications and its cleanup."""

import itertools
import json
import math
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from quorumshift.domain.deployment.metadata import build_metadata, hash_execution_id
from quorumshift.domain.text import one_line
from tests.crash.alike import passes
from tests.crash.engine import HOOK_FAILED, HOOK_SECONDS, Deployment
from tests.crash.faults import APPROVE, BUILD, USERS, Fault
from tests.crash.functions import FunctionError
from tests.crash.machines import DEPLOY, HANDOVER, Execution
from tests.crash.recording import Call

if TYPE_CHECKING:
    from tests.crash.world import World

FINAL = ("deployed", "rolled back", "failed", "replaced")
"""The subject prefixes of final notifications."""
TELL_AN_END = ("NotifySucceeded", "NotifyRolledBack", "NotifyFailed")
UNDONE = "A cleanup step failed"
"""The text with which a final notification reports incomplete cleanup."""
MOST_EVENTS = 25_000
"""The Step Functions quota for one execution's history events."""
PASSING_SECONDS = 240.0
"""The longest AWS outage that a deployment must survive."""

KEPT_SECONDS = 3600.0
"""How long the periodic reconciler may take to clean up after the last fault."""

BEGINNING_SECONDS = 4.0
"""How long it takes to create the deployment and suspend scaling. Nothing has changed before then,
so an earlier outage may fail the execution with a message, after a minute or two of retries."""

AT_ONCE_SECONDS = 5.0
"""How long a handover execution takes to find that it has nothing to do."""

Wrong = tuple[str, str]
"""A violation: the invariant's name, and a description."""


def judge(world: World) -> Iterator[Wrong]:
    """Yield every violation in a finished run."""
    yield from unfinished(world)
    for execution in world.machines.all.values():
        if execution.machine == DEPLOY:
            yield from _check_notifications(world, execution)
            yield from _check_single_deployment(world, execution)
    yield from _check_hook_timeouts(world)
    yield from _check_abandoned_builds(world)
    yield from _check_concurrent_handovers(world)
    if must_deploy(world) and (ended := world.first.ended) and ended.at != "Deployed":
        yield "deployed", f"it ended {ended.at}: {ended.cause[:200]}"


def unfinished(world: World) -> Iterator[Wrong]:
    """Check that every execution ended within its history quota, and left nothing to clean up."""
    for execution in world.machines.all.values():
        if execution.status == "RUNNING" and not (
            execution.machine != DEPLOY and world.watcher.may_run(execution)
        ):
            yield "end", f"{execution.name} has no end: {execution.states[-3:]}"
        if execution.events > MOST_EVENTS:
            yield "history", f"{execution.name} wrote {execution.events:,} events"
        yield from _check_skip_when_busy(execution)
    if leftover := world.watcher.astray():
        yield "astray", leftover
    elif world.hub.now - world.watcher.rested > KEPT_SECONDS:
        yield "astray", "what was left was put in order only when its locks had ended"


def messages_about(world: World, execution: Execution) -> list[tuple[str, str]]:
    """Return the subject and text of each notification about an execution. Those that SNS
    permanently rejected are included, because they must be accurate too."""
    sent = [(subject, text) for _, subject, text in world.aws.messages]
    return [
        (subject.partition(": ")[2], text)
        for subject, text in (*sent, *_list_rejected_messages(world))
        if execution.arn in text
    ]


def _list_rejected_messages(world: World) -> Iterator[tuple[str, str]]:
    """Yield the notifications that never arrived, if they were denied or had been retried."""
    tries: dict[tuple[str, str], list[tuple[Call, dict[str, str]]]] = {}
    for invocation in world.functions.invocations:
        for action in invocation.deeds:
            if isinstance(action, tuple) and action[0].operation == "publish":
                tries.setdefault((invocation.state, action[1]["Subject"]), []).append(action)
    arrived = {text for _, _, text in world.aws.messages}
    for attempts in tries.values():
        for call, request in attempts:
            is_permanent = call.fault == "denied" or len(attempts) > 1
            if is_permanent and request["Message"] not in arrived:
                yield request["Subject"], request["Message"]


def _check_notifications(world: World, execution: Execution) -> Iterator[Wrong]:
    """Check that an execution sent one accurate final notification, which explains any failed hook,
    and that it announced any rollback. Delivery is at least once, so duplicates count as one."""
    messages = messages_about(world, execution)
    final_messages = {subject: text for subject, text in messages if subject.startswith(FINAL)}
    skipped = execution.ended is not None and execution.ended.at == "Skipped"
    # An abort doesn't stop a running notification function, which may or may not still publish.
    may_send_two = execution.status == "ABORTED" and execution.states[-1] in TELL_AN_END
    unsent = not final_messages and never_ran(world, execution, (*TELL_AN_END, "Watchdog"))
    if (
        len(final_messages) not in ((1, 2) if may_send_two else (0,) if skipped else (1,))
        and not unsent
    ):
        yield (
            f"told {execution.name}",
            f"the last messages about {execution.name} were {sorted(final_messages)}",
        )
    refused = any(
        deployment.final and not deployment.stopped
        for deployment in _list_deployments(world, execution)
    )
    expected = ("rolling", "replaced", *(["cannot be stopped"] if refused else []))
    announced = any(subject.startswith(expected) for subject, _ in messages)
    announced = announced or never_ran(world, execution, ("NotifyRollingBack",))
    if "NotifyRollingBack" in execution.states and not announced:
        yield "announced", f"nobody was told that {execution.name} is being rolled back"
    deployments = list(_list_deployments(world, execution))
    succeeded = any(subject.status == "Succeeded" for subject in deployments)
    for deployment, text in final_messages.items():
        if deployment.startswith("deployed") and not succeeded:
            yield f"true {execution.name}", f"{execution.name} was not deployed, and it was said"
        if deployment.startswith(("deployed", "rolled back")) and text in world.aws.unserved:
            yield (
                "serves",
                f"it was said that {execution.name} has {deployment}, and users were led to nobody",
            )
        if deployment.startswith("replaced") and not any(
            deployment.replaced for deployment in deployments
        ):
            yield f"true {execution.name}", f"{execution.name} was not replaced, and it was said"
        if deployment.startswith("rolled back") and succeeded:
            yield f"true {execution.name}", f"{execution.name} was not rolled back, and it was said"
        if (
            deployment.startswith("rolled back")
            and deployments
            and deployments[-1].code == HOOK_FAILED
        ):
            yield from _check_failure_reason(world, deployments[-1], text)


def _check_failure_reason(world: World, deployment: Deployment, text: str) -> Iterator[Wrong]:
    """Check that the notification quotes the first failed check in the evidence log."""
    first: dict[str, dict[str, Any]] = {}  # the engine takes the first answer only
    late = set(_list_late_evidence(world))
    for line in world.aws.logs.streams.get(deployment.id, ()):
        if line not in late:
            first.setdefault(json.loads(line)["name"], json.loads(line))
    for check in first.values():
        if not check["passed"] and not check["consequence"]:
            if one_line(check["reason"])[:60] not in one_line(text):
                yield "reason", f"people were not told that {check['name']} said {check['reason']}"
            return


def _list_late_evidence(world: World) -> Iterator[str]:
    """Evidence from a watchdog that Lambda started only after the last rollback was verified."""
    invocations = world.functions.invocations
    verified = max(
        (invocation.began for invocation in invocations if invocation.state == "VerifyRollback"),
        default=0,
    )
    for invocation in invocations:
        for action in (
            invocation.deeds
            if invocation.state == "Watchdog" and invocation.began > verified > 0
            else ()
        ):
            if isinstance(action, tuple) and action[0].operation == "put_log_events":
                yield from (event["message"] for event in action[1]["logEvents"])


def never_ran(world: World, execution: Execution, states: tuple[str, ...]) -> bool:
    """Return whether Lambda rejected or killed every attempt to send the notification. That's
    acceptable, because a failed execution and an undelivered event fire their own alarms."""
    if "Watchdog" in states and execution.status == "ABORTED":
        return any(state == "Watchdog" for state, _ in world.functions.undelivered)
    until = execution.stopped if execution.stopped is not None else math.inf
    tries = [
        invocation
        for invocation in world.functions.invocations
        if invocation.state in states
        and invocation.state in execution.states
        and execution.started <= invocation.began <= until
    ]
    return len(tries) > 1 and all(
        isinstance(invocation.error, FunctionError) or invocation.ended == math.inf
        for invocation in tries[-2:]
    )


def _list_deployments(world: World, execution: Execution) -> Iterator[Deployment]:
    mark = build_metadata(execution.arn, "none:0").execution
    return (
        deployment for deployment in world.engine.all.values() if mark in deployment.description
    )


def _check_single_deployment(world: World, execution: Execution) -> Iterator[Wrong]:
    deployment_ids = [deployment.id for deployment in _list_deployments(world, execution)]
    if len(deployment_ids) > 1:
        yield "twice", f"{execution.name} started {deployment_ids}"


def _check_skip_when_busy(execution: Execution) -> Iterator[Wrong]:
    if (
        "skip" in execution.given
        and execution.ended
        and execution.ended.error == "DeploymentActive"
    ):
        yield "skips", f"{execution.name} asked not to run beside another, and failed"


def _check_hook_timeouts(world: World) -> Iterator[Wrong]:
    """Check that no hook timed out, unless an outage covered most of CodeDeploy's one-hour wait."""
    had_long_outage = any(
        fault.api and fault.seconds > HOOK_SECONDS / 2 for fault in world.schedule
    )
    late = [hook_id for deployment in world.engine.all.values() for hook_id in deployment.late]
    if late and not had_long_outage:
        yield "unanswered", f"{late} got no answer"


def _check_abandoned_builds(world: World) -> Iterator[Wrong]:
    """Check that a build that outlives its execution is stopped, or that the operator is
    notified."""
    executions = {
        hash_execution_id(execution.arn): execution for execution in world.machines.all.values()
    }
    for build in world.aws.source.builds.values():
        execution = executions[build.mark]
        abandoned = execution.stopped is not None and execution.stopped < build.ended
        reported = any(UNDONE in text for _, text in messages_about(world, execution))
        if abandoned and build.status != "STOPPED" and not reported:
            yield "build", f"{build.id} went on, and nobody waited for it"


def _check_concurrent_handovers(world: World) -> Iterator[Wrong]:
    """Check that a deployment's handovers never overlap. A delayed handover may start during the
    reverse handover, provided that it ends immediately without acting."""
    spans: dict[str, list[tuple[float, float, str]]] = {}
    for execution in world.machines.all.values():
        if execution.machine == HANDOVER and execution.name.startswith("d-"):
            end = execution.stopped if execution.stopped is not None else float("inf")
            if "Act" not in execution.states and end - execution.started < AT_ONCE_SECONDS:
                continue
            spans.setdefault(execution.name[:11], []).append(
                (execution.started, end, execution.name)
            )
    for deployment_spans in spans.values():
        deployment_spans.sort()
        for (_, end, first), (begin, _, second) in itertools.pairwise(deployment_spans):
            if begin < end:
                yield "movers", f"{first} and {second} ran at once"


def must_deploy(world: World) -> bool:
    """Return whether the deployment must succeed, because it has at most one fault, a harmless
    one."""
    faults = [fault for fault in world.schedule if fault.kind not in (BUILD, APPROVE, USERS)]
    return len(faults) <= 1 and all(_is_harmless(world, fault) for fault in faults)


def _is_harmless(world: World, fault: Fault) -> bool:
    if fault.of_a_call:
        faulted_calls = [call for call in world.calls.made if call.number == fault.at]
        if fault.kind == "killed" and any(
            world.engine.ends_with(call.by) for call in faulted_calls
        ):
            return False
        return all(passes(fault.kind, call.api) for call in faulted_calls)
    if fault.api:
        under_way = fault.at >= BEGINNING_SECONDS
        if fault.api == "lambda" and not world.engine.asks_again:
            return False
        return fault.api != "raft" and fault.seconds <= PASSING_SECONDS and under_way
    return fault.kind in ("second", "skip", "scaleIn", "scaleOut", "silenced", "stop:handover")
