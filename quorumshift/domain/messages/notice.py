"""Builds the notifications that are sent to the operator.

They share one layout: the subject, the request's details, what happened, the evidence, suggested
commands, and a console link. A guard's notifications begin with what happened, and also link to the
runbook.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import ClusterObservation, Node
from quorumshift.domain.cluster.replacement import (
    REPLACEMENT_TIMEOUT_SECONDS as LONGEST_REPLACEMENT,
)
from quorumshift.domain.cluster.state import LostQuorum, format_log_position
from quorumshift.domain.cluster.warnings import HALTED, ClusterWarning
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    HANDOVER_APPROVAL_MINUTES,
    TRAFFIC,
    ApprovalPoint,
)
from quorumshift.domain.deployment.rollback import STUCK_ROLLBACK_ADVICE
from quorumshift.domain.execution_state import (
    DeploymentRef,
    DeployState,
    ExecutionRef,
    Verification,
)
from quorumshift.domain.messages import guard
from quorumshift.domain.messages.console import link_to_execution
from quorumshift.domain.messages.failure import DOCTOR, LOGS, PLAN, STATUS, Command, suggest_command
from quorumshift.domain.messages.guard import GuardSender, Sender, with_lost_quorum
from quorumshift.domain.messages.headlines import Event, Headline
from quorumshift.domain.messages.rollback import (
    VersionNames,
    shows_digest_of,
    without_repeated_digest,
)
from quorumshift.domain.text import escape_control_characters, one_line, pass_or_fail

_MAX_SUBJECT_LENGTH = 99
"""Amazon SNS accepts "UTF-8 text with no line breaks or control characters, and less than 100
characters long" (API reference, Publish)."""
_MAX_DROPPED_WORD_LENGTH = 30
"""A longer last word of a subject is truncated instead of dropped."""
CHECK_BY_HAND = "Check the traffic routing and the Raft member list manually."
LOST_QUORUM_WARNING = (
    "Do not stop or restart tasks, deploy, scale in, or remove members manually. The remaining "
    "tasks may have the only copy of the data."
)
WATCH = Command("quorumshift watch", "follow the deployment")
_RECOVER = Command(
    "quorumshift recover", "show the recovery plan (asks twice before making changes)"
)


@dataclass(frozen=True, slots=True)
class Notification:
    """An SNS message, with a one-line subject and a plain-text body."""

    subject: str
    message: str
    event: str
    """An ``Event`` value."""
    resolved: bool = False


def compose_notification(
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
    """Lay out a notification around ``text``, which says what happened.

    ``error``: the error name, for the subject.
    ``link``: a console URL, which defaults to the execution's.
    ``without``: the labels of any detail rows to leave out.
    ``lead``: a rollback's opening sentence. It names the image, so the digest isn't repeated below.
    """
    if shows_digest_of(lead, state.revision.image):
        without = (*without, "image")
    if lead and headline.event is Event.ROLLED_BACK:
        text = without_repeated_digest(text)
    link = link or link_to_execution(state.execution.id)
    subject = f"{service}: {headline.title}" + (f" ({error})" if error else "")
    details = _format_details(state, without)
    commands = [*commands]
    links = [f"Console: {link}"] if link else []
    paragraphs = [[subject], [lead] if lead else [], details, [text]]
    if isinstance(service, GuardSender):
        section = "" if headline.resolved else guard.RUNBOOK_SECTIONS.get(headline.event, "")
        if service.only_observes:
            subject = f"{subject} [not guarded]"
            section = ""  # the runbook's commands would refuse
        guard_details = [f"{'guard:':<13}{service.name}", f"{'ECS cluster:':<13}{service.cluster}"]
        if addresses := service.describe_addresses(text):
            guard_details.append(f"{'addresses:':<13}{addresses}")
        text = f"{lead} Cause: {text}" if lead else text
        paragraphs = [*service.format_paragraphs(text, commands[0].line), guard_details + details]
        commands = [
            replace(entry, line=service.add_guard_options(entry.line)) for entry in commands
        ]
        if section:
            links.append(f"Runbook: quorumshift manual guard/runbook#{section}")
    command_lines = (f"  {entry.line:<40}  {entry.does}" for entry in commands)
    paragraphs += [_format_evidence(state), ["Commands:", *command_lines], links]
    message = "\n\n".join("\n".join(lines) for lines in paragraphs if lines)
    return Notification(
        format_subject(subject),
        escape_control_characters(message) + "\n",
        headline.event,
        headline.resolved,
    )


def format_rollback_lead(
    headline: Headline, state: DeployState, names: VersionNames, error: str
) -> str:
    """Return the opening sentence for a rollback with an ``error``, or else an empty string."""
    verbs = {Event.ROLLING_BACK: "Rolling back", Event.ROLLED_BACK: "Rolled back"}
    verb = verbs.get(headline.event)
    return f"{names.rollback_title(verb, state)} ({error})." if verb and error else ""


def format_subject(text: str) -> str:
    """Turn ``text`` into a valid SNS subject: one line of at most 99 printable characters. Longer
    text is cut between two words if possible."""
    line = " ".join("".join(char if char.isprintable() else " " for char in text).split())
    if _count_utf16_units(line) <= _MAX_SUBJECT_LENGTH:
        return line
    while _count_utf16_units(line) >= _MAX_SUBJECT_LENGTH:
        line = line[:-1]
    words, _, last_word = line.rpartition(" ")
    return (words if len(last_word) <= _MAX_DROPPED_WORD_LENGTH else line) + "…"


def add_environment_to_subject(subject: str, environment: str) -> str:
    """Append ``[environment]`` to a valid subject, if there is room. Mail filters match the rest of
    the subject, so that is never moved or cut."""
    longer = f"{subject} [{environment}]"
    return longer if _count_utf16_units(longer) <= _MAX_SUBJECT_LENGTH else subject


def _count_utf16_units(text: str) -> int:
    """The length as Java counts it: a character outside Unicode's first plane counts as two."""
    return len(text.encode("utf-16-le")) // 2


def build_approval_notice(
    service: Sender, deployment: str, check_summary: str, test_url: str, link: str
) -> Notification:
    """Ask the operator to approve the traffic shift. ``link`` leads to the service's dashboard."""
    text = (
        f"Deployment {deployment} is waiting for your approval. You can test the new version at "
        f"{test_url}. It has no production traffic yet. {check_summary} The deployment rolls back "
        "unless it is approved within an hour."
    )
    return _compose_approval_request(
        service, deployment, TRAFFIC, "waits for your approval", text, link
    )


def build_handover_approval_notice(
    service: Sender, deployment: str, link: str, *, final: bool
) -> Notification:
    """Ask the operator to approve the handover. ``final`` means that it can't be undone."""
    text = (
        f"Deployment {deployment} is waiting for your approval. The new version has all the "
        "traffic, but the old tasks are still the voters. The deployment rolls back unless it is "
        f"approved within {HANDOVER_APPROVAL_MINUTES} minutes."
        + (" It cannot be rolled back after the handover." if final else "")
    )
    return _compose_approval_request(
        service, deployment, HANDOVER, "the handover waits for your approval", text, link
    )


def list_approval_commands(
    deployment: str, pause: ApprovalPoint, approve_effect: str, reject_effect: str
) -> tuple[Command, ...]:
    """Return the commands that approve, reject or watch a waiting deployment. They name the
    approval point, so that a late answer can't apply to the next one."""
    at_option = f"--at {pause.name}"
    # An id of ECS may begin with a hyphen, and would be taken for an option.
    arguments = (
        f"{at_option} -- {deployment}"
        if deployment.startswith("-")
        else f"{deployment} {at_option}"
    )
    return (
        Command(f"quorumshift approve {arguments}", approve_effect),
        Command(f"quorumshift reject {arguments}", reject_effect),
        WATCH,
    )


def _compose_approval_request(
    service: Sender, deployment: str, pause: ApprovalPoint, title: str, text: str, link: str
) -> Notification:
    commands = list_approval_commands(deployment, pause, pause.effect, "roll back the deployment")
    return compose_notification(
        service,
        Headline(Event.APPROVAL, title),
        _build_minimal_state(deployment),
        text,
        commands,
        link=link,
    )


def build_handover_resumed_notice(service: Sender, deployment: str, handover: str) -> Notification:
    """Report that a stopped handover was resumed. ``handover``: the ARN of its execution."""
    text = (
        "The handover's execution was stopped manually. quorumshift has resumed it, because a "
        "half-finished handover is less safe than a finished or reversed one. To cancel the "
        f"handover, stop deployment {deployment}, which moves the votes back to the old tasks. If "
        "you stop this execution again, it stays stopped and the deployment is rolled back."
    )
    commands = (WATCH, Command("quorumshift stop", "stop the deployment and roll it back"))
    return compose_notification(
        service,
        Headline(Event.OTHER, "handover resumed"),
        _build_minimal_state(deployment, handover),
        text,
        commands,
    )


def build_unreconciled_notice(service: Sender, reason: str) -> Notification:
    """Report a problem of the cluster between deployments that quorumshift cannot repair."""
    why = reason.rstrip(". ")
    text = (
        f"The {service} cluster is unhealthy and cannot be repaired automatically: {why}. Until "
        "it recovers, its fault tolerance may be reduced and deployments may be rejected."
    )
    headline = Headline(Event.UNHEALTHY, "the Raft cluster is not healthy")
    # A guard's notification recommends the first command as the next step.
    commands = (PLAN, STATUS) if isinstance(service, GuardSender) else (STATUS, PLAN)
    return compose_notification(service, headline, _build_minimal_state(), text, (*commands, LOGS))


def build_health_notice(
    service: Sender, text: str, advice: str = "", *, well: bool
) -> Notification:
    """Report that the cluster's failure tolerance has changed since the last notification. ``well``
    means that it's healthy again, which resolves the alert."""
    title = f"the Raft cluster is {'healthy again' if well else 'not healthy'}"
    if advice:
        text += f" Next: {advice}."
    elif not well:
        text += " Check the node's logs, then fix or replace the node."
    headline = Headline(Event.UNHEALTHY, title, resolved=well)
    commands = (STATUS, PLAN) if well else (STATUS, LOGS, PLAN)
    return compose_notification(service, headline, _build_minimal_state(), text, commands)


def build_late_failure_notice(
    service: Sender, deployment: str, text: str, *, final: bool
) -> Notification:
    """Report that a voter failed shortly after a deployment, as ``text`` describes. Recommend a
    rollback, unless the deployment was irreversible (``final``)."""
    rollback = Command("quorumshift rollback", "roll back, starting with the failed node")
    advice = (
        "The deployment was irreversible, so deploy a fixed version"
        if final
        else f"Run `{rollback.line}` now"
    )
    text = (
        f"A voter failed shortly after deployment {deployment}: {text} If the new version is the "
        f"cause, the other nodes are likely to fail too. {advice}, unless you know of another "
        "cause."
    )
    commands = (STATUS, LOGS) if final else (rollback, STATUS, LOGS)
    headline = Headline(Event.FAILED_LATE, "a voter of the new version has failed")
    return compose_notification(service, headline, _build_minimal_state(deployment), text, commands)


def build_restart_failure_notice(
    service: Sender, deployment: str, text: str, advice: str
) -> Notification:
    """Report that a voter failed shortly after a restart or a rollback, so that rolling back
    wouldn't help."""
    text = (
        f"A voter failed shortly after deployment {deployment} started it: {text} The cause may "
        f"be unrelated to the version, and could affect every new task. Next: {advice}."
    )
    headline = Headline(Event.FAILED_LATE, "a restarted voter has failed")
    return compose_notification(
        service, headline, _build_minimal_state(deployment), text, (STATUS, LOGS)
    )


def describe_replacement_timeout(cluster: ClusterObservation) -> str:
    """Explain that ``quorumshift replace`` timed out, and that the node keeps running."""
    return (
        f"Timed out replacing task {cluster.replacement.task if cluster.replacement else ''}, "
        f"which is still a voter after {LONGEST_REPLACEMENT / 60:.0f} minutes. The task keeps "
        "running, and the desired count is back to its previous value. Run `quorumshift plan` to "
        "see what blocked the replacement."
    )


def build_no_cluster_notice(service: Sender, title: str, reason: str) -> Notification:
    """Report that the Raft cluster cannot be bootstrapped, or has lost all its members."""
    text = f"{service} has no working Raft cluster, so reads and writes fail. {reason}"
    return _compose_outage_notice(service, title, text)


def build_periodic_cleanup_notice(service: Sender, actions: Iterable[str]) -> Notification:
    """Report what the periodic reconciler did in place of an execution."""
    return compose_notification(
        service,
        Headline(Event.CLEANED_UP, "cleaned up"),
        _build_minimal_state(),
        " ".join(actions),
        (STATUS, PLAN),
    )


def build_not_guarded_notice(service: Sender, gaps: Iterable[str]) -> Notification:
    """Report that quorumshift cannot protect the quorum. ``gaps``: each cause with its remedy."""
    text = "\n\n".join(gaps)
    headline = Headline(Event.NOT_GUARDED, "the quorum is not guarded")
    return compose_notification(service, headline, _build_minimal_state(), text, (STATUS, DOCTOR))


def build_misrouted_notice(service: Sender, cause: str, fix: str) -> Notification:
    """Report that production traffic doesn't reach the tasks that should serve it."""
    text = (
        f"{cause}.\n\nNext: {fix}.\n\nIf anyone has deployed since this message was sent, follow "
        "`quorumshift status` instead, because the target groups swap roles."
    )
    headline = Headline(Event.MISROUTED, "traffic is not reaching the right tasks")
    return compose_notification(service, headline, _build_minimal_state(), text, (STATUS, DOCTOR))


def build_snapshot_failure_notice(service: Sender, cause: str) -> Notification:
    """Report that the scheduled snapshot has failed."""
    text = (
        f"The scheduled snapshot failed: {cause.rstrip('. ')}. It will be retried, and all "
        "existing scheduled snapshots are kept until it succeeds."
    )
    headline = Headline(Event.NO_SNAPSHOT, "the scheduled snapshot has failed")
    return compose_notification(service, headline, _build_minimal_state(), text, (STATUS,))


def build_warning_notice(service: Sender, warning: ClusterWarning) -> Notification:
    """Report a problem that will cause an outage unless the operator fixes it."""
    text = f"{warning.cause}.\n\nNext: {warning.fix}."
    # A halt is an outage. But a guard would resolve that alert at once, since the voters are fine.
    pages = warning.code.startswith(HALTED) and not isinstance(service, GuardSender)
    headline = Headline(Event.UNHEALTHY if pages else Event.AT_RISK, warning.title)
    return compose_notification(service, headline, _build_minimal_state(), text, (STATUS,))


def build_nodes_due_notice(service: Sender, text: str) -> Notification:
    """Report that voters need replacing before AWS stops them, and why that's delayed."""
    return compose_notification(
        service,
        Headline(Event.NODES_DUE, "voters must be replaced"),
        _build_minimal_state(),
        text,
        (STATUS,),
    )


def build_watchdog_cleanup_notice(
    service: Sender, execution: str, current_state: str
) -> Notification:
    """Report that the watchdog cleaned up after a failed execution.

    The watchdog is the Lambda function that reacts when an execution is stopped from outside.
    """
    text = (
        "The watchdog has cleaned up after the failed execution that was reported earlier: "
        f"{current_state}. {CHECK_BY_HAND}"
    )
    return compose_notification(
        service,
        Headline(Event.CLEANED_UP, "cleaned up"),
        _build_minimal_state(execution=execution),
        text,
        (STATUS, PLAN),
    )


def build_stuck_rollback_notice(
    service: Sender, deployment: str, reason: str, *, has_advice: bool = False
) -> Notification:
    """Report that a reverse handover is blocked. ``has_advice``: the reason says what to do."""
    text = (
        f"The {service} rollback is stuck moving the votes back to the old tasks: "
        f"{reason.rstrip('. ')}. Meanwhile, the locks are renewed and no voter that the quorum "
        "needs is removed. The attempt times out 40 minutes after it started."
    )
    if not has_advice:
        text += f"\n\nNext: Do not stop any voting task. {STUCK_ROLLBACK_ADVICE}."
    headline = Headline(Event.WAITS, "handing the votes back is blocked")
    return compose_notification(
        service, headline, _build_minimal_state(deployment), text, (PLAN, STATUS)
    )


def build_quorum_lost_notice(service: Sender, lost: LostQuorum) -> Notification:
    """Report that the quorum was lost between deployments, and has not come back."""
    text = (
        f"The {service} cluster has lost its quorum: {len(lost.answering)} of {lost.voters} "
        f"voters responded ({lost.quorum} required). Until the quorum is back, writes and "
        "membership changes fail.\n\nVoters:\n"
        + "\n".join(f"  {line}" for line in describe_voters(lost))
        + f"\n\n{LOST_QUORUM_WARNING}"
    )
    if lost.may_come_back:
        text += (
            " Find out why the unreachable voters are not responding. If enough of them recover, "
            "the quorum comes back automatically."
        )
    return _compose_outage_notice(service, "the Raft cluster has lost its quorum", text)


def _compose_outage_notice(service: Sender, title: str, text: str) -> Notification:
    sender = with_lost_quorum(service)
    commands = (_RECOVER, STATUS, LOGS)
    return compose_notification(
        sender, Headline(Event.OUTAGE, title), _build_minimal_state(), text, commands
    )


def describe_voters(lost: LostQuorum) -> Iterator[str]:
    """Yield a line for each voter that says whether it responded, and where its log ends. The first
    of ``lost.answering`` has the longest log."""
    for node in lost.answering:
        longest = " (the longest known log)" if _has_same_log_end(node, lost.answering[0]) else ""
        yield f"{node.address} responded, and its log ends at {format_log_position(node)}{longest}"
    for node in (*lost.unreachable, *lost.gone):
        if node.server.stuck:
            yield f"{node.address} {node.server.stuck.complaint}"
        elif node in lost.gone:
            yield f"{node.address} is gone: its task stopped and its disk was deleted"
        else:
            state = "is running" if node.ready or node.stopping else "is not ready"
            yield f"{node.address} did not respond, and its task {state}"


def _has_same_log_end(node: Node, longest: Node) -> bool:
    return format_log_position(node) == format_log_position(longest)


def suggest_execution_command(state: DeployState, name: str, does: str) -> Command:
    """Suggest the subcommand ``name`` with this execution's name as its argument, so that the
    command still works after the execution has ended. ``does`` describes the command."""
    execution = state.execution.id.rpartition(":")[2]
    return suggest_command(name, execution, does)


def revision_names(state: DeployState) -> tuple[str, str]:
    """Return ``family:number`` of the old revision and of the new one."""
    old, new = state.revision.old, state.revision.new
    return arn_suffix(old) or "the old revision", arn_suffix(new) or "the new revision"


def _build_minimal_state(deployment: str = "", execution: str = "") -> DeployState:
    """Build a state with only these IDs, for a notification that has no execution data."""
    return DeployState(deployment=DeploymentRef(deployment), execution=ExecutionRef(execution))


def _format_details(state: DeployState, without: Collection[str]) -> list[str]:
    """Format the request's and deployment's details as aligned ``label: value`` lines. Empty values
    and the labels in ``without`` are left out."""
    request = state.known_request
    ignored = ", ".join(state.ignored_alarms)
    # The traffic strategy applies only once a deployment exists, and never without a cluster.
    uses_strategy = state.deployment.id and not state.starts_empty
    rows = {
        "request": request and request.describe(),
        "description": request and request.description,
        "started by": request and request.initiator,
        "replaces": f"{state.preempted}, which was preempted" if state.preempted else "",
        "from": arn_suffix(state.revision.old),
        "to": arn_suffix(state.revision.new),
        "image": state.revision.image,
        "traffic": request and uses_strategy and request.deployment_config,
        "override": "the old nodes need only a quorum" if state.allows_degraded else "",
        "alarms": f"ignored: {ignored}" if ignored else "",
        "build": state.build.log,
        "snapshot": state.saved and state.saved.location,
        "deployment": state.deployment.id,
        # ``undo`` is the ID of the deployment that rolls this one back.
        "rollback": "" if state.stop and state.stop.nothing_to_undo else state.rollback.undo,
        "execution": state.execution.id,
    }
    shown = {name: value for name, value in rows.items() if value and name not in without}
    return [f"{name + ':':<13}{one_line(value)}" for name, value in shown.items()]


def _format_evidence(state: DeployState) -> list[str]:
    """Format the pass/fail table of the cluster verification, pre-deploy steps and hooks.

    The verification's first reason is about the cluster's health. If the members' copies of the
    data were compared, its last reason describes that comparison.
    """
    verification = state.verification or Verification()
    rows = [
        ("Raft cluster", verification.decision == "proceed", reason)
        for reason in verification.reasons[:1]
    ]
    if verification.copies and verification.decision == "proceed":
        rows.append(("Copies of the data", True, verification.reasons[-1]))
    rows += [(name, True, message) for name, message in (state.pre_deploy_results or {}).items()]
    rows += [(check.name, check.passed, check.reason) for check in state.checks]
    lines = [f"  {name:<22}{pass_or_fail(ok):<6}{one_line(reason)}" for name, ok, reason in rows]
    return ["Evidence:", *lines] if lines else []
