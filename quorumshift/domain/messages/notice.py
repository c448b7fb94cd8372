"""The notifications that the operator gets.

All have one layout: the subject, the facts of the request, what happened, the evidence, the next
commands, and a link to the console. A guard's begin with what happened, and name the runbook.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import ClusterObservation, Node
from quorumshift.domain.cluster.replacement import LONGEST_SECONDS as LONGEST_REPLACEMENT
from quorumshift.domain.cluster.state import LostQuorum, log_end
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    HANDOVER_MINUTES,
    TRAFFIC,
    ApprovalPoint,
)
from quorumshift.domain.execution_state import (
    DeploymentRef,
    DeployState,
    ExecutionRef,
    Verification,
)
from quorumshift.domain.messages import guard
from quorumshift.domain.messages.console import execution_page
from quorumshift.domain.messages.failure import DOCTOR, PLAN, STATUS, Command, command
from quorumshift.domain.messages.guard import GuardSender, Sender, without_quorum
from quorumshift.domain.messages.headlines import Event, Headline
from quorumshift.domain.messages.rollback import (
    VersionNames,
    shows_digest_of,
    without_repeated_digest,
)
from quorumshift.domain.recovery.rollback import STUCK_ROLLBACK_ADVICE
from quorumshift.domain.text import escape_control_characters, one_line, pass_or_fail

_LONGEST_SUBJECT = 99
"""Amazon SNS accepts "UTF-8 text with no line breaks or control characters, and less than 100
characters long" (API reference, Publish)."""
_LONGEST_CUT = 30
"""A longer last word of a subject is truncated instead of dropped."""
CHECK_BY_HAND = "Check the traffic routing and the Raft member list manually."
DO_NOT = (
    "Do not stop or restart tasks, deploy, scale in, or remove members manually. The remaining "
    "tasks may have the only copy of the data."
)
WATCH = Command("quorumshift watch", "follow the deployment")
_RECOVER = Command(
    "quorumshift recover", "show the recovery plan (asks twice before making changes)"
)


@dataclass(frozen=True, slots=True)
class Notification:
    """One message. ``subject``: see :func:`subject_line`. ``message``: plain text."""

    subject: str
    message: str
    event: str
    """An ``Event`` value. It's empty in an outcome that release 0.5.0 or earlier stored."""
    resolved: bool = False


def compose(
    service: Sender,
    headline: Headline,
    state: DeployState,
    text: str,
    commands: Iterable[Command],
    error: str = "",
    *,
    link: str = "",
    without: Collection[str] = (),
    lead: str = "",
) -> Notification:
    """Lay out a notification.

    ``error``: the error name, for the subject. ``text``: what happened, in sentences. ``link``: a
    page of the console; by default the execution's. ``without``: the facts to leave out.
    ``lead``: the opening sentence, from :func:`rollback_lead`.
    """
    if shows_digest_of(lead, state.revision.image):
        without = (*without, "image")
    if lead and headline.event is Event.ROLLED_BACK:
        text = without_repeated_digest(text)
    link = link or execution_page(state.execution.id)
    subject = f"{service}: {headline.title}" + (f" ({error})" if error else "")
    facts, commands, links = _facts(state, without), [*commands], [f"Console: {link}"] * bool(link)
    parts = [[subject], [lead] * bool(lead), facts, [text]]
    if isinstance(service, GuardSender):
        section = "" if headline.resolved else guard.RUNBOOK_SECTIONS.get(headline.event, "")
        if service.only_observes:
            subject, section = f"{subject} [not guarded]", ""  # the runbook's commands would refuse
        whose = [f"{'guard:':<13}{service.name}", f"{'ECS cluster:':<13}{service.cluster}"]
        whose += [f"{'addresses:':<13}{found}"] if (found := service.addresses(text)) else []
        text = f"{lead} Cause: {text}" if lead else text
        parts = [*service.opening(text, commands[0].line), whose + facts]
        commands = [replace(one, line=service.pasteable(one.line)) for one in commands]
        links += [f"Runbook: quorumshift manual runbook#{section}"] * bool(section)
    listed = (f"  {each.line:<40}  {each.does}" for each in commands)
    parts += [_evidence(state), ["Commands:", *listed], links]
    message = "\n\n".join("\n".join(lines) for lines in parts if lines)
    return Notification(
        subject_line(subject),
        escape_control_characters(message) + "\n",
        headline.event,
        headline.resolved,
    )


def rollback_lead(headline: Headline, state: DeployState, names: VersionNames, error: str) -> str:
    """Return the opening sentence of a rollback's notification, or nothing for any other."""
    verb = {Event.ROLLING_BACK: "Rolling back", Event.ROLLED_BACK: "Rolled back"}.get(
        headline.event
    )
    return f"{names.rollback_title(verb, state)} ({error})." if verb and error else ""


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


def approval_wanted(
    service: Sender, deployment: str, found: str, test_url: str, link: str
) -> Notification:
    """Ask the operator to approve the traffic shift. ``found``: the result of the hook's checks.
    ``link``: the service's dashboard."""
    text = (
        f"Deployment {deployment} is waiting for your approval. You can test the new version at "
        f"{test_url}. It has no production traffic yet. {found} The deployment rolls back unless "
        "it is approved within an hour."
    )
    return _asks(service, deployment, TRAFFIC, "waits for your approval", text, link)


def handover_approval_wanted(
    service: Sender, deployment: str, link: str, *, final: bool
) -> Notification:
    """Ask the operator to approve the handover. ``final``: it cannot be undone."""
    text = (
        f"Deployment {deployment} is waiting for your approval. The new version has all the "
        "traffic, but the old tasks are still the voters. The deployment rolls back unless it is "
        f"approved within {HANDOVER_MINUTES} minutes."
        + (" It cannot be rolled back after the handover." if final else "")
    )
    return _asks(service, deployment, HANDOVER, "the handover waits for your approval", text, link)


def answers_to(
    deployment: str, pause: ApprovalPoint, approved: str, rejected: str
) -> tuple[Command, ...]:
    """The commands that answer a request for an approval, with what each leads to. They name the
    pause, so a late answer misses the next one."""
    at = f"--at {pause.name}"
    # An id of ECS may begin with a hyphen, and would be taken for an option.
    which = f"{at} -- {deployment}" if deployment.startswith("-") else f"{deployment} {at}"
    return (
        Command(f"quorumshift approve {which}", approved),
        Command(f"quorumshift reject {which}", rejected),
        WATCH,
    )


def _asks(
    service: Sender, deployment: str, pause: ApprovalPoint, title: str, text: str, link: str
) -> Notification:
    commands = answers_to(deployment, pause, pause.then, "roll back the deployment")
    return compose(
        service, Headline(Event.APPROVAL, title), _about(deployment), text, commands, link=link
    )


def resumed(service: Sender, deployment: str, handover: str) -> Notification:
    """Report that a stopped handover was resumed. ``handover``: the ARN of its execution."""
    text = (
        "The handover's execution was stopped manually. quorumshift has resumed it, because a "
        "half-finished handover is less safe than a finished or reversed one. To cancel the "
        f"handover, stop deployment {deployment}, which moves the votes back to the old tasks. If "
        "you stop this execution again, it stays stopped and the deployment is rolled back."
    )
    commands = (WATCH, Command("quorumshift stop", "stop the deployment and roll it back"))
    return compose(
        service,
        Headline(Event.OTHER, "handover resumed"),
        _about(deployment, handover),
        text,
        commands,
    )


def unreconciled(service: Sender, reason: str) -> Notification:
    """Report a problem of the cluster between deployments that quorumshift cannot repair."""
    why = reason.rstrip(". ")
    text = (
        f"The {service} cluster is unhealthy and cannot be repaired automatically: {why}. Until "
        "it recovers, its fault tolerance may be reduced and deployments may be rejected."
    )
    headline = Headline(Event.UNHEALTHY, "the Raft cluster is not healthy")
    commands = (PLAN, STATUS) if isinstance(service, GuardSender) else (STATUS, PLAN)
    return compose(service, headline, _about(), text, commands)


def health_changed(service: Sender, text: str, advice: str = "", *, well: bool) -> Notification:
    """Report that the cluster tolerates more or fewer failures than by the last message.
    ``advice``: what to do, as a clause."""
    title = f"the Raft cluster is {'healthy again' if well else 'not healthy'}"
    usual = " Check the node's logs, then restore or replace the node."
    then = f" Next: {advice}." if advice else "" if well else usual
    headline = Headline(Event.UNHEALTHY, title, resolved=well)
    return compose(service, headline, _about(), text + then, (STATUS, PLAN))


def failed_late(service: Sender, deployment: str, text: str, *, final: bool) -> Notification:
    """Report that a voter has failed just after its deployment. ``text``: what has happened.
    ``final``: that deployment was irreversible."""
    back = Command("quorumshift rollback", "roll back, starting with the failed node")
    then = (
        "The deployment was irreversible, so deploy a fixed version"
        if final
        else f"Run `{back.line}` now"
    )
    text = (
        f"A voter failed shortly after deployment {deployment}: {text} If the new version is the "
        f"cause, the other nodes are likely to fail too. {then}, unless you know of another cause."
    )
    commands = (STATUS,) if final else (back, STATUS)
    headline = Headline(Event.FAILED_LATE, "a voter of the new version has failed")
    return compose(service, headline, _about(deployment), text, commands)


def failed_again(service: Sender, deployment: str, text: str, advice: str) -> Notification:
    """Report the same after a restart or a rollback, where going back would not help."""
    text = (
        f"A voter failed shortly after deployment {deployment} started it: {text} The cause may "
        f"be unrelated to the version, and could affect every new task. Next: {advice}."
    )
    headline = Headline(Event.FAILED_LATE, "a restarted voter has failed")
    return compose(service, headline, _about(deployment), text, (STATUS,))


def replacement_given_up(seen: ClusterObservation) -> str:
    """Say that the node which `quorumshift replace` has named stays."""
    return (
        f"Timed out replacing task {seen.replacement.task if seen.replacement else ''}, which is "
        f"still a voter after {LONGEST_REPLACEMENT / 60:.0f} minutes. The task keeps running, and "
        "the desired count is back to its previous value. Run `quorumshift plan` to see what "
        "blocked the replacement."
    )


def no_cluster(service: Sender, happened: str, reason: str) -> Notification:
    """Report that the Raft cluster cannot be bootstrapped, or has lost all its members."""
    text = f"{service} has no working Raft cluster, so reads and writes fail. {reason}"
    return _without_quorum(service, happened, text)


def kept(service: Sender, actions: Iterable[str]) -> Notification:
    """Report what the periodic reconciler did in place of an execution."""
    return compose(
        service,
        Headline(Event.CLEANED_UP, "cleaned up"),
        _about(),
        " ".join(actions),
        (STATUS, PLAN),
    )


def not_guarded(service: Sender, gaps: Iterable[str]) -> Notification:
    """Report that quorumshift cannot protect the quorum. ``gaps``: each cause with its remedy."""
    text = "\n\n".join(gaps)
    headline = Headline(Event.NOT_GUARDED, "the quorum is not guarded")
    return compose(service, headline, _about(), text, (STATUS, DOCTOR))


def misrouted(service: Sender, cause: str, fix: str) -> Notification:
    """Report that production traffic doesn't reach the tasks that should serve it."""
    text = (
        f"{cause}.\n\nNext: {fix}.\n\nIf anyone has deployed since this message was sent, follow "
        "`quorumshift status` instead, because the target groups swap roles."
    )
    headline = Headline(Event.MISROUTED, "traffic is not reaching the right tasks")
    return compose(service, headline, _about(), text, (STATUS, DOCTOR))


def snapshot_missing(service: Sender, cause: str) -> Notification:
    """Report that the daily snapshot has failed."""
    text = (
        f"The daily snapshot failed: {cause.rstrip('. ')}. It will be retried every hour, and all "
        "existing daily snapshots are kept until it succeeds."
    )
    headline = Headline(Event.NO_SNAPSHOT, "the daily snapshot has failed")
    return compose(service, headline, _about(), text, (STATUS,))


def nodes_due(service: Sender, text: str) -> Notification:
    """Report that voters are due, and why they are not replaced now."""
    return compose(
        service, Headline(Event.NODES_DUE, "voters must be replaced"), _about(), text, (STATUS,)
    )


def cleaned_up(service: Sender, execution: str, now: str) -> Notification:
    """Report that the watchdog cleaned up after a failed execution. ``now``: the new state."""
    text = (
        "The watchdog has cleaned up after the failed execution that was reported earlier: "
        f"{now}. {CHECK_BY_HAND}"
    )
    return compose(
        service,
        Headline(Event.CLEANED_UP, "cleaned up"),
        _about(execution=execution),
        text,
        (STATUS, PLAN),
    )


def still_waiting(service: Sender, deployment: str, reason: str) -> Notification:
    """Report that a reverse handover is blocked."""
    text = (
        f"The {service} rollback is stuck moving the votes back to the old tasks: "
        f"{reason.rstrip('. ')}. Meanwhile, the locks are renewed and no voter that the quorum "
        "needs is removed. The attempt times out 40 minutes after it started.\n\n"
        f"Next: Do not stop any voting task. {STUCK_ROLLBACK_ADVICE}."
    )
    headline = Headline(Event.WAITS, "handing the votes back is blocked")
    return compose(service, headline, _about(deployment), text, (PLAN, STATUS))


def quorum_lost(service: Sender, lost: LostQuorum) -> Notification:
    """Report that the quorum was lost between deployments, and has not come back."""
    text = (
        f"The {service} cluster has lost its quorum: {len(lost.answering)} of {lost.voters} "
        f"voters responded ({lost.quorum} required). Until the quorum is restored, writes and "
        "membership changes fail.\n\nVoters:\n"
        + "\n".join(f"  {line}" for line in voter_lines(lost))
        + f"\n\n{DO_NOT}"
    )
    if lost.may_come_back:
        text += (
            " Find out why the unreachable voters are not responding. If enough of them recover, "
            "the quorum is restored automatically."
        )
    return _without_quorum(service, "the Raft cluster has lost its quorum", text)


def _without_quorum(service: Sender, title: str, text: str) -> Notification:
    sender, commands = without_quorum(service), (_RECOVER, STATUS)
    return compose(sender, Headline(Event.OUTAGE, title), _about(), text, commands)


def voter_lines(lost: LostQuorum) -> Iterator[str]:
    """Describe each voter in a line: whether it is reachable, and where its log ends."""
    for node in lost.answering:
        longest = " (the longest known log)" if _as_long(node, lost.answering[0]) else ""
        yield f"{node.address} responded, and its log ends at {log_end(node)}{longest}"
    for node in lost.unreachable:
        state = "is running" if node.ready or node.stopping else "is not ready"
        yield f"{node.address} did not respond, and its task {state}"
    for node in lost.gone:
        yield f"{node.address} is gone: its task stopped and its disk was deleted"


def _as_long(node: Node, longest: Node) -> bool:
    return log_end(node) == log_end(longest)


def for_execution(state: DeployState, name: str, does: str) -> Command:
    """Build a command for this execution. It works while the execution runs, and later."""
    execution = state.execution.id.rpartition(":")[2]
    return command(name, execution, does)


def revision_names(state: DeployState) -> tuple[str, str]:
    """Return ``family:number`` of the old revision and of the new one."""
    old, new = state.revision.old, state.revision.new
    return arn_suffix(old) or "the old revision", arn_suffix(new) or "the new revision"


def _about(deployment: str = "", execution: str = "") -> DeployState:
    """Stand in for the execution's data where a notification is sent without it."""
    return DeployState(deployment=DeploymentRef(deployment), execution=ExecutionRef(execution))


def _facts(state: DeployState, without: Collection[str]) -> list[str]:
    request = state.known_request
    ignored = ", ".join(state.ignored_alarms)
    rows = {
        "request": request and request.what(),
        "description": request and request.description,
        "started by": request and request.initiator,
        "replaces": state.preempted and f"{state.preempted}, which was preempted",
        "from": arn_suffix(state.revision.old),
        "to": arn_suffix(state.revision.new),
        "image": state.revision.image,
        "traffic": request and state.deployment.id and request.deployment_config,
        "override": "the old nodes need only a quorum" if state.allows_degraded else "",
        "alarms": ignored and f"ignored: {ignored}",
        "build": state.build.log,
        "snapshot": state.saved and state.saved.location,
        "deployment": state.deployment.id,
        "rollback": "" if state.stop and state.stop.nothing_to_undo else state.rollback.undo,
        "execution": state.execution.id,
    }
    shown = {name: value for name, value in rows.items() if value and name not in without}
    return [f"{name + ':':<13}{one_line(value)}" for name, value in shown.items()]


def _evidence(state: DeployState) -> list[str]:
    verified = state.verification or Verification()
    rows = [("Raft cluster", verified.decision == "proceed", why) for why in verified.reasons[:1]]
    if verified.copies and verified.decision == "proceed":
        rows.append(("Copies of the data", True, verified.reasons[-1]))
    rows += [(name, True, said) for name, said in (state.pre_deploy_results or {}).items()]
    rows += [(check.name, check.passed, check.reason) for check in state.checks]
    lines = [f"  {name:<22}{pass_or_fail(ok):<6}{one_line(why)}" for name, ok, why in rows]
    return ["Evidence:", *lines] if lines else []
