"""Extracts from an execution's data what the reports show.

Nothing here fails on unexpected data: another release may have run the execution, and Step
Functions may have truncated the data.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from quorumshift.domain.cluster.observation import Membership
from quorumshift.domain.data import table
from quorumshift.domain.deployment.approval import Approval, Pause, approval_of
from quorumshift.domain.deployment.marks import StopRequest, find_stop
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.rules import Phase
from quorumshift.domain.text import pass_or_fail

Document = Mapping[str, Any]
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


def node_by_node(document: Document) -> bool:
    """Whether it is a rolling deployment, by an execution's data or by its record."""
    return bool(document.get("nodeByNode"))


def sides(document: Document) -> dict[str, str]:
    """Colour → the word for its tasks. A rolling rollback also replaces the tasks from before."""
    if not node_by_node(document):
        return {"blue": "blue", "green": "green"}
    if table(table(document, "rollback"), "cluster"):
        return {"blue": "restored", "green": "to replace"}
    return {"blue": "old", "green": "new"}


def steps(document: Document) -> list[Document]:
    """The steps that a rolling deployment and its rollback have done: ``kind``, ``address``,
    ``reason``, ``at``, and ``back`` for those of the rollback."""
    polls = (table(document, "observation"), table(table(document, "rollback"), "poll"))
    return [
        {**step, "back": bool(back)}
        for back, poll in enumerate(polls)
        for step in _rows(poll, "steps", "kind", "address", "reason")
        if isinstance(step.get("at"), (int, float))
    ]


def last_poll(document: Document) -> Document:
    """The latest poll of a rolling deployment or of its rollback; empty between the two."""
    forward = {} if "stop" in document else table(document, "observation")
    return table(table(document, "rollback"), "poll") or forward


def phase(document: Document) -> str:
    """The phase of a rolling deployment that runs. An earlier release stored none."""
    if "stop" in document or table(document, "deployment").get("restores"):
        return Phase.ROLLING_BACK.value
    begun = Phase.REPLACING if table(document, "deployment") else Phase.PREPARING
    return str(table(document, "observation").get("phase") or begun.value)


def phase_text(name: object) -> str:
    """A phase in words: ``rollingBack`` → ``rolling back``."""
    return re.sub("[A-Z]", lambda capital: f" {capital[0].lower()}", str(name or ""))


def ruled(poll: Document) -> str:
    """What a poll or a record waits for, after the name of the rule that holds the next node."""
    rule, text = poll.get("rule"), str(poll.get("waitsFor") or "")
    return f"{rule}: {text}" if rule and text else text


def waits_for(document: Document) -> str:
    """What a rolling deployment that goes on waits for, as a sentence; or empty."""
    observation = table(document, "observation")
    goes_on = table(observation, "meaning").get("decision") == "wait" and "stop" not in document
    return str(observation.get("waitsFor") or "") if goes_on else ""


def traffic(document: Document) -> Document:
    """The last known split of the traffic, ``{"blue", "green"}`` in percent, or empty. After a
    finished rollback blue has all of it."""
    if table(document, "rollback").get("decision") == "done" and not node_by_node(document):
        return {"blue": 100.0, "green": 0.0}
    looks = (table(table(document, key), "rollout") for key in ("rollback", "observation"))
    known = (table(look, "traffic") for look in looks)
    return next((found for found in known if _are_weights(found)), {})


def rollout(document: Document) -> Document:
    """The deployment, as the engine last reported it; empty if there is none."""
    return table(table(document, "observation"), "rollout")


def stages(document: Document) -> list[Document]:
    """The deployment's stages in their order: ``name``, ``status``, ``message``."""
    return _rows(rollout(document), "stages", "name", "status")


def checks(document: Document) -> list[Document]:
    """The result of each hook, as the latest step has read it."""
    looks = (table(document, key) for key in ("outcome", "observation"))
    known = (_rows(look, "checks", "name", "passed", "reason") for look in looks)
    return next(filter(None, known), [])


def alarms(document: Document) -> list[Document]:
    """The deployment's alarms: ``name``, ``ringing``, ``reason``, ``off``."""
    return _rows(table(document, "observation"), "alarms", "name", "ringing")


def alarms_ignored(document: Document) -> bool:
    """Whether no alarm stops the deployment, because the request asked for that."""
    return rollout(document).get("ignoresAlarms") is True


def approval(document: Document, pause: Pause | None = None) -> Approval:
    """Return the state of an approval, by default the latest one."""
    return approval_of(map(_result, checks(document)), pause)


def stop_request(document: Document) -> StopRequest | None:
    """Who stopped the deployment and why, from an execution's data or from its record."""
    rows = _rows(document, "checks", "name", "passed", "reason")
    return find_stop(map(_result, rows or checks(document)), str(document.get("cause") or ""))


def _result(check: Document) -> HookResult:
    evidence = dict(table(check, "evidence"))
    return HookResult(check["name"], check["passed"], check["reason"], evidence)


def waits_for_approval(document: Document) -> Pause | None:
    """Where the deployment waits for an approval, if it does."""
    known = approval(document)
    running = [row["name"] for row in stages(document) if row["status"] == "running"]
    there = waits_for(document) if node_by_node(document) else known.pause.stage in running
    waits = known.is_open and there and "stop" not in document
    return known.pause if waits else None


def failures(document: Document) -> list[Document]:
    """Green tasks that stopped by themselves: ``task``, ``reason``, ``exitCode``."""
    return _rows(table(document, "observation"), "failures", "task", "reason")


def nodes(document: Document) -> list[Document]:
    """The cluster's nodes, as last observed: ``address``, ``colour``, ``standing``."""
    looks = (table(table(document, key), "cluster") for key in ("rollback", "observation"))
    known = (_rows(look, "nodes", "address", "colour", "standing") for look in looks)
    return next(filter(None, known), [])


def verdict(document: Document) -> Document:
    """The latest verdict on the cluster: ``decision``, ``reasons``, ``evidence``. Empty during a
    rollback, when there is none."""
    if after := table(table(document, "outcome"), "cluster"):
        return after
    return {} if "rollback" in document else table(table(document, "observation"), "verdict")


def build_line(document: Document) -> str:
    """The build in one line. Empty if there is none."""
    build = table(document, "build")
    phase = f", phase {build['phase']}" if build.get("phase") else ""
    return f"{build['id']} {build.get('status') or 'running'}{phase}" if build.get("id") else ""


def texts(document: Document, key: str) -> list[str]:
    """The list of texts under ``key``, or an empty one."""
    found = document.get(key)
    return [str(one) for one in found] if isinstance(found, list) else []


def short(arn: object) -> str:
    """The part of an ARN after its last slash."""
    return str(arn or "").rpartition("/")[2]


def is_declared(found: Document) -> bool:
    """Whether a verdict's evidence, or an observation, knows only which nodes are ready."""
    return found.get("membership") == Membership.DECLARED


def cluster_line(found: Document) -> str:
    """The evidence of a verdict in one line: voters, learners, leader."""
    voters, learners, healthy = (texts(found, key) for key in ("voters", "learners", "healthy"))
    if is_declared(found):
        leads = f"; leader {found['leader']}" if found.get("leader") else ""
        return f"nodes {', '.join(voters) or 'none'}{leads}; {len(healthy)} ready"
    learning = f"; learners {', '.join(learners)}" if learners else ""
    return (
        f"voters {', '.join(voters) or 'unknown'}{learning}; "
        f"leader {found.get('leader') or 'none'}, term {found.get('term')}; "
        f"{len(healthy)} of {len(voters)} healthy"
    )


def tolerance_line(found: Document) -> str:
    """The evidence of a verdict, without its advice: a rolling deployment stops a voter on
    purpose, and nobody should bring that one back."""
    healthy, voters = (len(texts(found, key)) for key in ("healthy", "voters"))
    if is_declared(found):
        return f"{healthy} nodes are ready"
    tolerance = found.get("tolerance")
    spare = f"tolerance is {tolerance}" if isinstance(tolerance, int) else "tolerance is unknown"
    return f"{healthy} of {voters} voters are healthy; {spare}"


def _all(document: Document) -> Iterator[Finding]:
    yield from _prepared(document)
    for step in steps(document):
        text = f"{step['kind']} {step['address']}: {step['reason']}"
        yield Finding("step", f"step {step['at']} {text}", text, dict(step))
    yield from _stages(document)
    if weights := traffic(document):
        text = f"blue {weights['blue']:g} %, green {weights['green']:g} %"
        yield Finding("traffic", "traffic", text, dict(weights))
    for check in checks(document):
        text = f"{check['name']}: {pass_or_fail(check['passed'])}. {check['reason']}"
        kind = "check" if node_by_node(document) else "hook"
        yield Finding(kind, f"hook {check['name']}", text, dict(check))
    waits = table(table(document, "observation"), "analysis").get("waits")
    yield Finding("metrics", "analysis", str(waits or ""))
    yield from _alarms(document)
    yield from _failures(document)
    yield from _cluster(document)
    if last_poll(document).get("phase") and "outcome" not in document:
        yield Finding("phase", "phase", phase_text(phase(document)), {"phase": phase(document)})
    yield Finding("waits", "waits", waits_for(document) and ruled(table(document, "observation")))
    unseen = str(table(document, "observation").get("unseen") or "")
    yield Finding("error", "unseen", unseen and f"AWS could not be asked: {unseen}")
    yield from _meaning(table(table(document, "observation"), "meaning"))
    yield from _undone(document)
    yield from _outcome(table(document, "outcome"))


def _prepared(document: Document) -> Iterator[Finding]:
    request = {key: value for key, value in table(document, "request").items() if value}
    if node_by_node(document):
        request.pop("deploymentConfig", None)
    yield Finding("request", "request", "; ".join(map(_asked, request.items())), request)
    room = table(document, "room")
    if room.get("deployment"):
        yield Finding("deployment", "room", str(room.get("reason") or ""), dict(room))
    build = table(document, "build")
    yield Finding("build", "build", build_line(document), dict(build))
    if build.get("log"):
        yield Finding("build", "build's log", f"log: {build['log']}")
    revision = table(document, "revision")
    if revision.get("to"):
        known = revision.get("registered")
        how = "" if known is None else " (registered)" if known else " (existed already)"
        text = f"{short(revision.get('from'))} → {short(revision['to'])}{how}"
        yield Finding("revision", "revision", f"{text}, {revision.get('image')}", dict(revision))
    for text in texts(revision, "warnings"):
        yield Finding("revision", f"warning {text}", f"CAUTION: {text}")
    verification = table(document, "verification")
    data = {"decision": verification.get("decision")}
    yield Finding("raft", "verification", _sentence(verification), data)
    deployment = table(document, "deployment")
    if deployment.get("id"):
        how = "created by an earlier try" if deployment.get("adopted") else "created"
        how = "follows ECS's deployment" if request.get("follow") else how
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
    rings = "is in ALARM state"
    rings += ", which stops nothing" if alarms_ignored(document) else ""
    for alarm in alarms(document):
        quiet = "is switched off in the deployment group" if alarm.get("off") else "is quiet"
        what = f"{rings}: {alarm.get('reason')}" if alarm["ringing"] else quiet
        about = f"alarm {alarm['name']}"
        text = f"{alarm['name']} {what}"
        unremarkable = not alarm["ringing"] and not alarm.get("off")
        yield Finding("alarm", about, text, dict(alarm), quiet_at_first=unremarkable)


def _failures(document: Document) -> Iterator[Finding]:
    for failure in failures(document):
        code = failure.get("exitCode")
        exit_code = f", exit code {code}" if code is not None else ""
        which = ", a new task," if node_by_node(document) else " of green"
        text = f"{short(failure['task'])}{which} stopped: {failure['reason']}{exit_code}"
        yield Finding("task", f"task {failure['task']}", text, dict(failure))


def _cluster(document: Document) -> Iterator[Finding]:
    votes = [str(node["colour"]) for node in nodes(document) if node["standing"] == "voter"]
    counts = {colour: votes.count(colour) for colour in sorted(set(votes))}
    words = sides(document) | ({"none": "without a task"} if node_by_node(document) else {})
    text = ", ".join(f"{many} {words.get(colour, colour)}" for colour, many in counts.items())
    said = table(table(document, "observation"), "verdict")
    kind = "nodes" if is_declared(table(said, "evidence")) else "votes"
    yield Finding(kind, "votes", text, dict(counts))
    if found := table(said, "evidence"):
        expected = said.get("decision") == "proceed" or node_by_node(document)
        why = "" if expected else f". {_sentence(said)}"
        data = {"decision": said.get("decision"), **found}
        yield Finding("raft", "cluster", f"{cluster_line(found)}{why}", data)


def _meaning(meaning: Document) -> Iterator[Finding]:
    if meaning.get("error"):
        advice = f". {meaning['advice']}" if meaning.get("advice") else ""
        text = f"{meaning['error']}: {str(meaning.get('cause')).removesuffix('.')}{advice}"
        yield Finding("error", "meaning", text, dict(meaning))


def _undone(document: Document) -> Iterator[Finding]:
    stop, rollback = table(document, "stop"), table(document, "rollback")
    if stop:
        how = "was stopped" if stop.get("wasRunning") else "had ended already"
        how = "could not be stopped any more" if stop.get("unstoppable") else how
        how = "had succeeded already" if stop.get("progress") == "succeeded" else how
        yield Finding("stop", "stop", f"the deployment {how}", dict(stop))
    if rollback.get("undo") and not node_by_node(document):
        data = {"undo": rollback["undo"]}
        yield Finding("rollback", "undo", f"deployment {rollback['undo']} rolls it back", data)
    data = {key: rollback.get(key) for key in ("decision", "reason", "undo")}
    yield Finding("rollback", "rollback", str(rollback.get("reason") or ""), data)


def _outcome(outcome: Document) -> Iterator[Finding]:
    cluster = table(outcome, "cluster")
    yield Finding("raft", "cluster after", _sentence(cluster), dict(cluster))
    yield Finding("outcome", "outcome", str(outcome.get("cause") or ""))


def _sentence(said: Document) -> str:
    return " ".join(texts(said, "reasons"))


def _rows(document: Document, key: str, *needed: str) -> list[Document]:
    """The rows under ``key`` that have all ``needed`` keys."""
    found = document.get(key)
    rows = found if isinstance(found, list) else []
    return [row for row in rows if isinstance(row, Mapping) and _has(row, needed)]


def _has(row: Document, needed: Iterable[str]) -> bool:
    return all(isinstance(row.get(key), (str, bool)) for key in needed)


def _are_weights(found: Document) -> bool:
    return all(isinstance(found.get(colour), (int, float)) for colour in ("blue", "green"))
