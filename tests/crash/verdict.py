"""What must hold when a run is over: its ends, what people were told, what is left."""

from __future__ import annotations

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
"""How messages begin that tell an end."""
TELL_AN_END = ("NotifySucceeded", "NotifyRolledBack", "NotifyFailed")
UNDONE = "A cleanup step failed"
"""How an ending begins to say what it could not put in order."""
MOST_EVENTS = 25_000
"""Of one execution (Step Functions' quotas)."""
PASSING_SECONDS = 240.0
"""An outage of AWS that must not."""

KEPT_SECONDS = 3600.0
"""Within which the keeper puts in order what is left, once nothing is out of order any more."""

BEGINNING_SECONDS = 4.0
"""Until a deployment is under way and scaling suspended. Before that nothing was touched, and an
execution ends in words after its tries of a minute or two."""

AT_ONCE_SECONDS = 5.0
"""In which an execution of the handover sees that there is nothing to do."""

Wrong = tuple[str, str]
"""Its kind, and a sentence."""


def judge(world: World) -> Iterator[Wrong]:
    """Everything that is wrong in the end."""
    yield from unfinished(world)
    for one in world.machines.all.values():
        if one.machine == DEPLOY:
            yield from _told(world, one)
            yield from _once(world, one)
    yield from _answered(world)
    yield from _builds(world)
    yield from _movers(world)
    if must_deploy(world) and (ended := world.first.ended) and ended.at != "Deployed":
        yield "deployed", f"it ended {ended.at}: {ended.cause[:200]}"


def unfinished(world: World) -> Iterator[Wrong]:
    """Every execution has ended within its quota, and has left nothing behind."""
    for one in world.machines.all.values():
        if one.status == "RUNNING" and not (one.machine != DEPLOY and world.watcher.may_run(one)):
            yield "end", f"{one.name} has no end: {one.states[-3:]}"
        if one.events > MOST_EVENTS:
            yield "history", f"{one.name} wrote {one.events:,} events"
        yield from _skips(one)
    if left := world.watcher.astray():
        yield "astray", left
    elif world.hub.now - world.watcher.rested > KEPT_SECONDS:
        yield "astray", "what was left was put in order only when its locks had ended"


def messages_about(world: World, one: Execution) -> list[tuple[str, str]]:
    """What was told of it: what happened, and the text. A message that SNS refused for good counts:
    it must be true all the same."""
    sent = [(subject, text) for _, subject, text in world.aws.messages]
    return [
        (subject.partition(": ")[2], text)
        for subject, text in (*sent, *_refused_by_sns(world))
        if one.arn in text
    ]


def _refused_by_sns(world: World) -> Iterator[tuple[str, str]]:
    """The last try of each message that never arrived, unless it was worth another try."""
    tries: dict[tuple[str, str], list[tuple[Call, dict[str, str]]]] = {}
    for invocation in world.functions.invocations:
        for deed in invocation.deeds:
            if isinstance(deed, tuple) and deed[0].operation == "publish":
                tries.setdefault((invocation.state, deed[1]["Subject"]), []).append(deed)
    arrived = {text for _, _, text in world.aws.messages}
    for each in tries.values():
        for call, given in each:
            lasting = call.fault == "denied" or len(each) > 1
            if lasting and given["Message"] not in arrived:
                yield given["Subject"], given["Message"]


def _told(world: World, one: Execution) -> Iterator[Wrong]:
    """One last message, a true one, which says what a hook has found; the rollback is announced.
    At least once is what is promised: the same message twice is one."""
    said = messages_about(world, one)
    last = {each: text for each, text in said if each.startswith(FINAL)}
    quiet = one.ended is not None and one.ended.at == "Skipped"
    # A stop does not end the function that is telling people, nor is it known whether it will.
    twice = one.status == "ABORTED" and one.states[-1] in TELL_AN_END
    unsent = not last and never_ran(world, one, (*TELL_AN_END, "Watchdog"))
    if len(last) not in ((1, 2) if twice else (0,) if quiet else (1,)) and not unsent:
        yield f"told {one.name}", f"the last messages about {one.name} were {sorted(last)}"
    refused = any(made.final and not made.stopped for made in _of(world, one))
    expected = ("rolling", "replaced", *(["cannot be stopped"] if refused else []))
    announced = any(each.startswith(expected) for each, _ in said)
    announced = announced or never_ran(world, one, ("NotifyRollingBack",))
    if "NotifyRollingBack" in one.states and not announced:
        yield "announced", f"nobody was told that {one.name} is being rolled back"
    mine = list(_of(world, one))
    well = any(each.status == "Succeeded" for each in mine)
    for each, text in last.items():
        if each.startswith("deployed") and not well:
            yield f"true {one.name}", f"{one.name} was not deployed, and it was said"
        if each.startswith(("deployed", "rolled back")) and text in world.aws.unserved:
            yield "serves", f"it was said that {one.name} has {each}, and users were led to nobody"
        if each.startswith("replaced") and not any(made.replaced for made in mine):
            yield f"true {one.name}", f"{one.name} was not replaced, and it was said"
        if each.startswith("rolled back") and well:
            yield f"true {one.name}", f"{one.name} was not rolled back, and it was said"
        if each.startswith("rolled back") and mine and mine[-1].code == HOOK_FAILED:
            yield from _explained(world, mine[-1], text)


def _explained(world: World, deployment: Deployment, text: str) -> Iterator[Wrong]:
    first: dict[str, dict[str, Any]] = {}  # the engine takes the first answer only
    late = set(_logged_too_late(world))
    for line in world.aws.logs.streams.get(deployment.id, ()):
        if line not in late:
            first.setdefault(json.loads(line)["name"], json.loads(line))
    for check in first.values():
        if not check["passed"] and not check["consequence"]:
            if one_line(check["reason"])[:60] not in one_line(text):
                yield "reason", f"people were not told that {check['name']} said {check['reason']}"
            return


def _logged_too_late(world: World) -> Iterator[str]:
    """Evidence from a watchdog that Lambda started only after the last rollback was verified."""
    invocations = world.functions.invocations
    verified = max((one.began for one in invocations if one.state == "VerifyRollback"), default=0)
    for one in invocations:
        for deed in one.deeds if one.state == "Watchdog" and one.began > verified > 0 else ():
            if isinstance(deed, tuple) and deed[0].operation == "put_log_events":
                yield from (event["message"] for event in deed[1]["logEvents"])


def never_ran(world: World, one: Execution, states: tuple[str, ...]) -> bool:
    """Whether Lambda refused or killed every try of the function that had to tell. A failed
    execution and an undelivered event fire alarms of their own."""
    if "Watchdog" in states and one.status == "ABORTED":
        return any(state == "Watchdog" for state, _ in world.functions.undelivered)
    until = one.stopped if one.stopped is not None else math.inf
    tries = [
        each
        for each in world.functions.invocations
        if each.state in states and each.state in one.states and one.started <= each.began <= until
    ]
    return len(tries) > 1 and all(
        isinstance(each.error, FunctionError) or each.ended == math.inf for each in tries[-2:]
    )


def _of(world: World, one: Execution) -> Iterator[Deployment]:
    mark = build_metadata(one.arn, "none:0").execution
    return (each for each in world.engine.all.values() if mark in each.description)


def _once(world: World, one: Execution) -> Iterator[Wrong]:
    mine = [each.id for each in _of(world, one)]
    if len(mine) > 1:
        yield "twice", f"{one.name} started {mine}"


def _skips(one: Execution) -> Iterator[Wrong]:
    if "skip" in one.given and one.ended and one.ended.error == "DeploymentActive":
        yield "skips", f"{one.name} asked not to run beside another, and failed"


def _answered(world: World) -> Iterator[Wrong]:
    """CodeDeploy waits an hour; who was out of order for most of it could not answer."""
    long = any(one.api and one.seconds > HOOK_SECONDS / 2 for one in world.schedule)
    late = [each for one in world.engine.all.values() for each in one.late]
    if late and not long:
        yield "unanswered", f"{late} got no answer"


def _builds(world: World) -> Iterator[Wrong]:
    """Nobody goes on building what nobody waits for, or it is told."""
    waits = {hash_execution_id(one.arn): one for one in world.machines.all.values()}
    for build in world.aws.source.builds.values():
        one = waits[build.mark]
        alone = one.stopped is not None and one.stopped < build.ended
        told = any(UNDONE in text for _, text in messages_about(world, one))
        if alone and build.status != "STOPPED" and not told:
            yield "build", f"{build.id} went on, and nobody waited for it"


def _movers(world: World) -> Iterator[Wrong]:
    """Never two executions at once that move the votes of the same deployment. One that was asked
    for long ago may begin beside the way back; it sees that, and ends at once."""
    spans: dict[str, list[tuple[float, float, str]]] = {}
    for one in world.machines.all.values():
        if one.machine == HANDOVER and one.name.startswith("d-"):
            end = one.stopped if one.stopped is not None else float("inf")
            if "Act" not in one.states and end - one.started < AT_ONCE_SECONDS:
                continue
            spans.setdefault(one.name[:11], []).append((one.started, end, one.name))
    for some in spans.values():
        some.sort()
        for (_, end, first), (begin, _, second) in itertools.pairwise(some):
            if begin < end:
                yield "movers", f"{first} and {second} ran at once"


def must_deploy(world: World) -> bool:
    """What passes costs no deployment, where it is all that happens."""
    faults = [fault for fault in world.schedule if fault.kind not in (BUILD, APPROVE, USERS)]
    return len(faults) <= 1 and all(_passes(world, fault) for fault in faults)


def _passes(world: World, fault: Fault) -> bool:
    if fault.of_a_call:
        struck = [call for call in world.calls.made if call.number == fault.at]
        if fault.kind == "killed" and any(world.engine.ends_with(call.by) for call in struck):
            return False
        return all(passes(fault.kind, call.api) for call in struck)
    if fault.api:
        under_way = fault.at >= BEGINNING_SECONDS
        if fault.api == "lambda" and not world.engine.asks_again:
            return False
        return fault.api != "raft" and fault.seconds <= PASSING_SECONDS and under_way
    return fault.kind in ("second", "skip", "scaleIn", "scaleOut", "silenced", "stop:handover")
