"""The messages that people get about executions.

All have one form: what happened, who asked for what, the evidence, the next commands, and a link.
They are made from the execution's data.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.cluster.observation import Node
from quorumshift.domain.cluster.state import LostQuorum, log_end
from quorumshift.domain.data import from_json
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    HANDOVER_MINUTES,
    TRAFFIC,
    Pause,
    is_irreversible,
)
from quorumshift.domain.messages.execution import execution_page
from quorumshift.domain.messages.findings import stopped_before
from quorumshift.domain.request.request import Request
from quorumshift.domain.text import one_line, page

_LONGEST_SUBJECT = 99
"""Amazon SNS accepts "UTF-8 text with no line breaks or control characters, and less than 100
characters long" (API reference, Publish)."""
_LONGEST_CUT = 30
"""A last word that is longer is cut in two."""


@dataclass(frozen=True, slots=True)
class Notification:
    """One message. ``subject``: see :func:`subject_line`. ``message``: plain text."""

    subject: str
    message: str


@dataclass(frozen=True, slots=True)
class Command:
    """A command for people. ``line``: to type as it is. ``does``: what it is good for."""

    line: str
    does: str


def compose(
    service: str,
    happened: str,
    state: Mapping[str, Any],
    text: str,
    commands: Iterable[Command],
    error: str = "",
    *,
    link: str = "",
) -> Notification:
    """Put a message together.

    ``happened``: in a word or two, for the subject. ``state``: the execution's data, as far as it
    is known. ``text``: what happened, in sentences. ``error``: the name of the error, for the
    subject. ``link``: a page of the console, if not the execution's.
    """
    link = link or execution_page(_execution(state))
    subject = f"{service}: {happened}" + (f" ({error})" if error else "")
    parts = [
        [subject],
        _facts(state),
        [text],
        _evidence(state),
        ["Commands:", *(f"  {each.line:<40}  {each.does}" for each in commands)],
        [f"Console: {link}"] if link else [],
    ]
    message = "\n\n".join("\n".join(lines) for lines in parts if lines)
    return Notification(subject_line(subject), page(message) + "\n")


def subject_line(text: str) -> str:
    """``text`` as Amazon SNS accepts it for a subject: one line of at most 99 visible characters. A
    longer text is cut between two words if possible."""
    line = " ".join("".join(each if each.isprintable() else " " for each in text).split())
    if _width(line) <= _LONGEST_SUBJECT:
        return line
    while _width(line) >= _LONGEST_SUBJECT:
        line = line[:-1]
    words, _, rest = line.rpartition(" ")
    return (words if len(rest) <= _LONGEST_CUT else line) + "…"


def _width(text: str) -> int:
    """The length as Java counts it: a character outside Unicode's first plane counts as two."""
    return len(text.encode("utf-16-le")) // 2


def started(service: str, state: Mapping[str, Any]) -> Notification:
    """A deployment was created. For the users of the service, nothing has changed yet."""
    final = is_irreversible(state)
    text = (
        f"Deployment {_deployment(state)} has begun: {revision(state, 'to')} is to replace "
        f"{revision(state, 'from')}. The traffic moves first, then the votes. If anything goes "
        f"wrong before {'the last old voter has left' if final else 'the old tasks end'}, it is "
        "rolled back." + (" After that it cannot be undone." if final else "")
    )
    stop = Command(command(state, "stop"), "stop it and roll it back")
    return compose(service, "started", state, text, (watch(state, "follow it"), stop))


def approval_wanted(
    service: str, deployment: str, found: str, test_url: str, link: str
) -> Notification:
    """Green is ready, and a person must say whether users get it. ``found``: what the hook
    found. ``link``: where the person sees how the service is."""
    text = (
        f"Deployment {deployment} waits for you. The new version answers at {test_url}, and no "
        f"user has it yet. {found} If nobody answers within an hour, the deployment is rolled back."
    )
    return _asks(service, deployment, TRAFFIC, "waits for your approval", text, link)


def handover_approval_wanted(
    service: str, deployment: str, link: str, *, final: bool
) -> Notification:
    """Green serves, and a person must say whether it gets the votes. ``final``: the deployment
    cannot be undone after that."""
    text = (
        f"Deployment {deployment} waits for you. All users have the new version, and the old tasks "
        f"still have the votes. If nobody answers within {HANDOVER_MINUTES} minutes, it is "
        "rolled back." + (" Once the votes have moved, it cannot be undone." if final else "")
    )
    return _asks(service, deployment, HANDOVER, "the handover waits for your approval", text, link)


def _asks(
    service: str, deployment: str, pause: Pause, title: str, text: str, link: str
) -> Notification:
    """The commands name the pause, so that whoever reads this late does not answer the next one."""
    at = f"--at {pause.name}"
    # An id of ECS may begin with a hyphen, and would be taken for an option.
    which = f"{at} -- {deployment}" if deployment.startswith("-") else f"{deployment} {at}"
    commands = (
        Command(f"quorumshift approve {which}", pause.then),
        Command(f"quorumshift reject {which}", "roll it back"),
        Command("quorumshift watch", "follow it"),
    )
    state = {"deployment": {"id": deployment}}
    return compose(service, title, state, text, commands, link=link)


def resumed(service: str, deployment: str, handover: str) -> Notification:
    """Somebody stopped a handover (``handover``: its execution's ARN), and it goes on. That may not
    be what they wanted."""
    text = (
        "Somebody stopped the execution of the handover. It was resumed once, because a handover "
        "that stops half-way is worse than one that is finished or turned back. To end the "
        f"handover, stop deployment {deployment}: the votes then go back to the old tasks. To end "
        "this execution for good, stop it again: the deployment is then rolled back."
    )
    state = {"execution": {"id": handover}, "deployment": {"id": deployment}}
    commands = (
        Command("quorumshift watch", "follow the deployment"),
        Command("quorumshift stop", "stop the deployment and roll it back"),
    )
    return compose(service, "handover resumed", state, text, commands)


def unreconciled(service: str, reason: str) -> Notification:
    """Between deployments, a vote is not where a task is, or a voter is unhealthy, and we cannot
    repair it."""
    why = reason.rstrip(". ")
    text = (
        f"The Raft cluster of {service} is not healthy, and quorumshift cannot repair it: {why}. "
        "Until it is healthy again, it may tolerate fewer failures than it should, and a "
        "deployment may be refused."
    )
    commands = (
        Command("quorumshift plan", "where the votes are, and the path to where they should be"),
        Command("quorumshift status", "what serves, what runs, how the cluster stands"),
    )
    return compose(service, "the Raft cluster is not healthy", {}, text, commands)


def no_cluster(service: str, happened: str, reason: str) -> Notification:
    """The Raft cluster cannot be bootstrapped, or all of its members are lost."""
    text = f"{service} has no working Raft cluster, so nobody can read or write. {reason}"
    commands = (
        Command("quorumshift recover", "shows what can be done, and asks twice before it does it"),
        Command("quorumshift status", "what serves, what runs, how the cluster stands"),
    )
    return compose(service, happened, {}, text, commands)


def kept(service: str, news: Iterable[str]) -> Notification:
    """The keeper did what an execution could not do."""
    text = " ".join(news)
    commands = (
        Command("quorumshift status", "what serves, what runs, how the cluster stands"),
        Command("quorumshift plan", "where the votes are, and the path to where they should be"),
    )
    return compose(service, "cleaned up", {}, text, commands)


def not_guarded(service: str, gaps: Iterable[str]) -> Notification:
    """quorumshift cannot protect the quorum. ``gaps``: why and what to do, a sentence each."""
    commands = (
        Command("quorumshift status", "what serves, what runs, how the cluster stands"),
        Command("quorumshift doctor", "what is wrong in the account, and how to fix it"),
    )
    return compose(service, "the quorum is not guarded", {}, "\n\n".join(gaps), commands)


def cleaned_up(service: str, execution: str, standing: str) -> Notification:
    """An execution has failed and told people, and the watchdog has cleaned up after it."""
    text = (
        "The execution failed, as an earlier message said, and could not clean up. The watchdog "
        f"has done it: {standing}."
    )
    commands = (
        Command("quorumshift status", "what serves, what runs, how the cluster stands"),
        Command("quorumshift plan", "where the votes are, and the path to where they should be"),
    )
    return compose(service, "cleaned up", {"execution": {"id": execution}}, text, commands)


def still_waiting(service: str, deployment: str, reason: str) -> Notification:
    """The votes should go back to blue, but nothing moves."""
    text = (
        f"The votes of {service} should go back to the old tasks, but nothing has moved for a "
        f"while: {reason.rstrip('. ')}. Until they can, no vote that the quorum needs is removed, "
        "and the locks are renewed. The attempt ends forty minutes after it began."
    )
    state = {"deployment": {"id": deployment}}
    commands = (
        Command("quorumshift plan", "where the votes are, and what is next"),
        Command("quorumshift status", "what serves, what runs, how the cluster stands"),
    )
    return compose(service, "handing the votes back is blocked", state, text, commands)


def watch(state: Mapping[str, Any], does: str) -> Command:
    """``quorumshift watch`` with this execution. It works while the execution runs and later."""
    return Command(command(state, "watch"), does)


def command(state: Mapping[str, Any], verb: str) -> str:
    """A ``quorumshift`` command with the name of this execution."""
    return f"quorumshift {verb} {shlex.quote(_execution(state).rpartition(':')[2])}".rstrip()


def revision(state: Mapping[str, Any], which: str) -> str:
    """``family:number`` of the old revision (``from``) or the new one (``to``)."""
    unknown = {"from": "the old revision", "to": "the new revision"}[which]
    return str((state.get("revision") or {}).get(which) or "").rpartition("/")[2] or unknown


def _execution(state: Mapping[str, Any]) -> str:
    return str((state.get("execution") or {}).get("id") or "")


def _deployment(state: Mapping[str, Any]) -> str:
    return str((state.get("deployment") or {}).get("id") or "")


def _facts(state: Mapping[str, Any]) -> list[str]:
    request = from_json(Request, state["request"]) if "request" in state else None
    known, other = state.get("revision") or {}, stopped_before(state)
    rows = {
        "asked for": request.what() if request else "",
        "description": request.description if request else "",
        "asked by": request.initiator if request else "",
        "replaces": f"{other}, which was stopped to make room" if other else "",
        "from": revision(state, "from") if known.get("from") else "",
        "to": revision(state, "to") if known.get("to") else "",
        "image": known.get("image"),
        "traffic": request.deployment_config if request and _deployment(state) else "",
        "build": (state.get("build") or {}).get("log"),
        "snapshot": (state.get("saved") or {}).get("location"),
        "deployment": _deployment(state),
        "rollback": (state.get("rollback") or {}).get("undo"),
        "execution": _execution(state),
    }
    return [f"{name + ':':<13}{one_line(value)}" for name, value in rows.items() if value]


def _evidence(state: Mapping[str, Any]) -> list[str]:
    checks = (state.get("outcome") or {}).get("checks")
    if checks is None:
        checks = (state.get("observation") or {}).get("checks") or []
    rows = [
        f"  {check['name']:<22}{'yes' if check['passed'] else 'NO':<5}{one_line(check['reason'])}"
        for check in checks
    ]
    verification = (state.get("verification") or {}).get("reasons") or []
    rows = [f"  {'Raft cluster':<22}yes  {one_line(said)}" for said in verification[:1]] + rows
    return ["Evidence:", *rows] if rows else []


# The message about a lost quorum, for a person who may have been asleep a minute ago.


DO_NOT = (
    "Do not stop or restart a task, do not deploy, do not scale in, and do not remove members by "
    "hand. The data may only exist in the tasks that are left."
)


def quorum_lost(service: str, lost: LostQuorum) -> Notification:
    """Between deployments, the quorum is lost and has not come back."""
    answer = "answers" if len(lost.answering) == 1 else "answer"
    text = (
        f"The Raft cluster of {service} has lost its quorum: {len(lost.answering)} of "
        f"{lost.voters} voters {answer}, and {lost.quorum} must agree. Until that is repaired, "
        "nobody can write, and no member can be added or removed.\n\n"
        "What is left:\n" + "\n".join(f"  {line}" for line in voter_lines(lost)) + f"\n\n{DO_NOT}"
    )
    if lost.may_come_back:
        text += (
            " The quorum comes back by itself if enough of the silent voters answer again: find "
            "out why they do not."
        )
    commands = (
        Command(
            "quorumshift recover", "shows the way back, and asks twice before it does anything"
        ),
        Command("quorumshift status", "what serves, what runs, how the cluster stands"),
    )
    return compose(service, "the Raft cluster has lost its quorum", {}, text, commands)


def voter_lines(lost: LostQuorum) -> Iterator[str]:
    """A line for each voter: how it stands, and how long its log is."""
    for node in lost.answering:
        longest = ", the longest known" if _as_long(node, lost.answering[0]) else ""
        yield f"{node.address} answers; its log ends at {log_end(node)}{longest}"
    for node in lost.silent:
        state = "runs" if node.ready or node.stopping else "is not ready"
        yield f"{node.address} does not answer, but its task {state}"
    for node in lost.gone:
        yield f"{node.address} is gone: its task has ended, and its disk with it"


def _as_long(node: Node, longest: Node) -> bool:
    return log_end(node) == log_end(longest)
