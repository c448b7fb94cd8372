"""Turns an execution's data into the facts that its timeline lists."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.step_task import format_stop_command
from quorumshift.domain.serialization import get_mapping
from quorumshift.domain.text import pass_or_fail
from quorumshift.report.execution_data import (
    Document,
    alarm_remark,
    alarms,
    build_line,
    checks,
    cluster_line,
    failures,
    is_declared,
    last_poll,
    phase,
    phase_text,
    ruled,
    sentence,
    stages,
    steps,
    texts,
    waits_for,
)
from quorumshift.report.views import view_of

_BEGUN = ("running", "done", "failed")


@dataclass(frozen=True, slots=True)
class Finding:
    """One fact to report.

    ``kind``: as in ``TimelineEntry``.
    ``about``: its subject. A changed ``text`` for the same subject makes a new timeline entry.
    ``text``: one line for the operator.
    ``data``: the same as JSON values.
    ``quiet_at_first``: it is only reported once it changes.
    """

    kind: str
    about: str
    text: str
    data: dict[str, Any] = field(default_factory=dict)
    quiet_at_first: bool = False


def findings(document: Document) -> tuple[Finding, ...]:
    """Return one finding for each subject in the data. The later state's finding wins."""
    found = {one.about: one for one in _all(document) if one.text}
    return tuple(found.values())


def _all(document: Document) -> Iterator[Finding]:
    view = view_of(document)
    yield from _prepared(document)
    for step in steps(document):
        text = f"{step['kind']} {step.get('node') or step['address']}: {step['reason']}"
        yield Finding("step", f"step {step['at']} {text}", text, dict(step))
    yield from _stages(document)
    if weights := view.traffic():
        text = f"blue {weights['blue']:g}%, green {weights['green']:g}%"
        yield Finding("traffic", "traffic", text, dict(weights))
    for check in checks(document):
        text = f"{check['name']}: {pass_or_fail(check['passed'])}. {check['reason']}"
        yield Finding(view.check, f"hook {check['name']}", text, dict(check))
    waits = get_mapping(get_mapping(document, "observation"), "analysis").get("waits")
    yield Finding("metrics", "analysis", str(waits or ""))
    yield from _alarms(document)
    yield from _failures(document)
    yield from _cluster(document)
    if last_poll(document).get("phase") and "outcome" not in document:
        yield Finding("phase", "phase", phase_text(phase(document)), {"phase": phase(document)})
    yield Finding(
        "waits", "waits", waits_for(document) and ruled(get_mapping(document, "observation"))
    )
    unseen = str(get_mapping(document, "observation").get("unseen") or "")
    yield Finding("error", "unseen", unseen and f"Could not query AWS: {unseen}")
    yield from _meaning(get_mapping(get_mapping(document, "observation"), "meaning"))
    yield from _undone(document)
    yield from _outcome(document)


def _prepared(document: Document) -> Iterator[Finding]:
    request = view_of(document).request()
    yield Finding("request", "request", "; ".join(map(_asked, request.items())), request)
    claim = get_mapping(document, "claim")
    if other := claim.get("waitsFor"):
        until = datetime.fromtimestamp(claim["until"], UTC)
        text = (
            f"waiting for the pre-deploy steps of execution {other} to end, which they will by "
            f"{until:%H:%M} UTC"
        )
        if task := claim.get("task"):
            text = (
                f"waiting for an earlier pre-deploy task to end, until {until:%H:%M} UTC at the "
                f"latest. To stop it, run `{format_stop_command(task)}`"
            )
        yield Finding("deployment", "claim", text, dict(claim))
    room = get_mapping(document, "room")
    if room.get("deployment"):
        yield Finding("deployment", "room", str(room.get("reason") or ""), dict(room))
    build = get_mapping(document, "build")
    yield Finding("build", "build", build_line(document), dict(build))
    if build.get("log"):
        yield Finding("build", "build's log", f"log: {build['log']}")
    revision = get_mapping(document, "revision")
    if revision.get("to"):
        known = revision.get("registered")
        how = "" if known is None else " (registered)" if known else (" (already registered)")
        text = f"{arn_suffix(revision.get('from'))} → {arn_suffix(revision['to'])}{how}"
        yield Finding("revision", "revision", f"{text}, {revision.get('image')}", dict(revision))
    for text in texts(revision, "warnings"):
        yield Finding("revision", f"warning {text}", f"CAUTION: {text}")
    verification = get_mapping(document, "verification")
    data = {"decision": verification.get("decision")}
    yield Finding("raft", "verification", view_of(document).first_verdict(verification), data)
    for name, reason in get_mapping(document, "preDeployResults").items():
        text = f"pre-deploy step {name}: {pass_or_fail(passed=True)}. {reason}"
        yield Finding("check", f"pre-deploy {name}", text, {"name": name, "passed": True})
    step = get_mapping(document, "commandStep")
    if step.get("task"):
        task = arn_suffix(step["task"])
        text = f"pre-deploy step {step['name']}: started task {task} (timeout: {step['seconds']} s)"
        yield Finding("deployment", f"task of {step['name']}", text, dict(step))
    deployment = get_mapping(document, "deployment")
    if deployment.get("id"):
        how = ("created by an earlier attempt") if deployment.get("adopted") else "created"
        how = ("tracks an ECS deployment") if request.get("follow") else how
        where = ", ".join(texts(deployment, "services"))
        text = f"{deployment['id']} {how}{where and f' in {where}'}"
        yield Finding("deployment", "deployment", text, dict(deployment))


def _asked(item: tuple[str, Any]) -> str:
    key, value = item
    if isinstance(value, Mapping):
        value = ", ".join(f"{part} {text}" for part, text in value.items() if text)
    if isinstance(value, list):
        value = ", ".join(map(str, value))
    return f"{key} {value}"


def _stages(document: Document) -> Iterator[Finding]:
    for stage in stages(document):
        if stage["status"] in _BEGUN:
            message = f": {stage['message']}" if stage.get("message") else ""
            text = f"{stage['name']} {stage['status']}{message}"
            yield Finding("stage", f"stage {stage['name']}", text, dict(stage))


def _alarms(document: Document) -> Iterator[Finding]:
    for alarm in alarms(document):
        rings = f"is in ALARM state{alarm_remark(document, alarm['name'])}"
        quiet = (
            ("is disabled in the deployment group")
            if alarm.get("off")
            else ("is not in ALARM state")
        )
        what = f"{rings}: {alarm.get('reason')}" if alarm["ringing"] else quiet
        about = f"alarm {alarm['name']}"
        text = f"{alarm['name']} {what}"
        unremarkable = not alarm["ringing"] and not alarm.get("off")
        yield Finding("alarm", about, text, dict(alarm), quiet_at_first=unremarkable)


def _failures(document: Document) -> Iterator[Finding]:
    for failure in failures(document):
        code = failure.get("exitCode")
        exit_code = f", exit code {code}" if code is not None else ""
        task = view_of(document).new_task(str(failure["task"]))
        text = f"{task} stopped: {failure['reason']}{exit_code}"
        yield Finding("task", f"task {failure['task']}", text, dict(failure))


def _cluster(document: Document) -> Iterator[Finding]:
    view = view_of(document)
    votes = [str(node["colour"]) for node in view.observed_nodes() if node["standing"] == "voter"]
    counts = {colour: votes.count(colour) for colour in sorted(set(votes))}
    words = view.sides() | {"none": view.without_task}
    text = ", ".join(f"{many} {words.get(colour, colour)}" for colour, many in counts.items())
    said = get_mapping(get_mapping(document, "observation"), "verdict")
    kind = "nodes" if is_declared(get_mapping(said, "evidence")) else "votes"
    yield Finding(kind, "votes", text, dict(counts))
    if found := get_mapping(said, "evidence"):
        why = "" if view.expects(said) else f". {sentence(said)}"
        data = {"decision": said.get("decision"), **found}
        yield Finding("raft", "cluster", view.named(f"{cluster_line(found)}{why}"), data)


def _meaning(meaning: Document) -> Iterator[Finding]:
    if meaning.get("error"):
        advice = f". {meaning['advice']}" if meaning.get("advice") else ""
        text = f"{meaning['error']}: {str(meaning.get('cause')).removesuffix('.')}{advice}"
        yield Finding("error", "meaning", text, dict(meaning))


def _undone(document: Document) -> Iterator[Finding]:
    stop, rollback = get_mapping(document, "stop"), get_mapping(document, "rollback")
    if stop:
        how = "was stopped" if stop.get("wasRunning") else ("had already ended")
        how = ("could no longer be stopped") if stop.get("unstoppable") else how
        how = ("had already succeeded") if stop.get("progress") == "succeeded" else how
        yield Finding("stop", "stop", f"the deployment {how}", dict(stop))
    if undo := view_of(document).undone_by(rollback.get("undo")):
        yield Finding("rollback", "undo", f"rolling back with deployment {undo}", {"undo": undo})
    data = {key: rollback.get(key) for key in ("decision", "reason", "undo")}
    yield Finding("rollback", "rollback", str(rollback.get("reason") or ""), data)


def _outcome(document: Document) -> Iterator[Finding]:
    outcome = get_mapping(document, "outcome")
    cluster = get_mapping(outcome, "cluster")
    text = view_of(document).named(sentence(cluster))
    yield Finding("raft", "cluster after", text, dict(cluster))
    yield Finding("outcome", "outcome", str(outcome.get("cause") or ""))
