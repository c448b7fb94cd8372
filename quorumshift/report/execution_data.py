"""Reads an execution's data for the reports.

Nothing here fails on unexpected data: another release may have run the execution, and Step
Functions may have truncated the data.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.deployment.approval import Approval, ApprovalPoint, approval_of
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.deployment.stop_records import StopRequest, find_stop
from quorumshift.domain.rules import Phase
from quorumshift.domain.serialization import get_mapping
from quorumshift.domain.text import nodes_are

Document = Mapping[str, Any]


def steps(document: Document) -> list[Document]:
    """The steps that a rolling deployment and its rollback have done: ``kind``, ``address``,
    ``reason``, ``at``, and ``back`` for those of the rollback."""
    polls = (
        get_mapping(document, "observation"),
        get_mapping(get_mapping(document, "rollback"), "poll"),
    )
    return [
        {**step, "back": bool(back)}
        for back, poll in enumerate(polls)
        for step in _rows(poll, "steps", "kind", "address", "reason")
        if isinstance(step.get("at"), (int, float))
    ]


def last_poll(document: Document) -> Document:
    """The latest poll of a rolling deployment or of its rollback; empty between the two."""
    forward = {} if "stop" in document else get_mapping(document, "observation")
    return get_mapping(get_mapping(document, "rollback"), "poll") or forward


def phase(document: Document) -> str:
    """The phase of a rolling deployment that runs. An earlier release stored none."""
    if "stop" in document or get_mapping(document, "deployment").get("restores"):
        return Phase.ROLLING_BACK.value
    begun = Phase.REPLACING if get_mapping(document, "deployment") else Phase.PREPARING
    return str(get_mapping(document, "observation").get("phase") or begun.value)


def phase_text(name: object) -> str:
    """A phase in words: ``rollingBack`` → ``rolling back``."""
    return re.sub("[A-Z]", lambda capital: f" {capital[0].lower()}", str(name or ""))


def ruled(poll: Document) -> str:
    """What a poll or a record waits for, after the name of the rule that holds the next node."""
    rule, text = poll.get("rule"), str(poll.get("waitsFor") or "")
    return f"{rule}: {text}" if rule and text else text


def waits_for(document: Document) -> str:
    """What a rolling deployment that goes on waits for, as a sentence; or empty."""
    observation = get_mapping(document, "observation")
    goes_on = (
        get_mapping(observation, "meaning").get("decision") == "wait" and "stop" not in document
    )
    return str(observation.get("waitsFor") or "") if goes_on else ""


def traffic(document: Document) -> Document:
    """The last measured split of the traffic, ``{"blue", "green"}`` in percent, or empty."""
    looks = (
        get_mapping(get_mapping(document, key), "rollout") for key in ("rollback", "observation")
    )
    known = (get_mapping(look, "traffic") for look in looks)
    return next((found for found in known if _are_weights(found)), {})


def rollout(document: Document) -> Document:
    """The deployment, as the engine last reported it; empty if there is none."""
    return get_mapping(get_mapping(document, "observation"), "rollout")


def stages(document: Document) -> list[Document]:
    """The deployment's stages in their order: ``name``, ``status``, ``message``."""
    return _rows(rollout(document), "stages", "name", "status")


def checks(document: Document) -> list[Document]:
    """The result of each hook, as the latest step has read it."""
    looks = (get_mapping(document, key) for key in ("outcome", "observation"))
    known = (_rows(look, "checks", "name", "passed", "reason") for look in looks)
    return next(filter(None, known), [])


def alarms(document: Document) -> list[Document]:
    """The deployment's alarms: ``name``, ``ringing``, ``reason``, ``off``."""
    return _rows(get_mapping(document, "observation"), "alarms", "name", "ringing")


def alarms_ignored(document: Document) -> bool:
    """Whether no alarm stops the deployment, because the request asked for that."""
    return rollout(document).get("ignoresAlarms") is True


def alarm_remark(document: Document, name: str) -> str:
    """Return the clause to print after a firing alarm that the request has overridden."""
    if alarms_ignored(document):
        return " (all alarms are ignored)"
    return (
        " (ignored)"
        if name in texts(get_mapping(document, "verification"), "ignoredAlarms")
        else ""
    )


def approval(document: Document, pause: ApprovalPoint | None = None) -> Approval:
    """Return the state of an approval, by default the latest one."""
    return approval_of(map(_result, checks(document)), pause)


def stop_request(document: Document) -> StopRequest | None:
    """Who stopped the deployment and why, from an execution's data or from its record."""
    rows = _rows(document, "checks", "name", "passed", "reason")
    return find_stop(map(_result, rows or checks(document)), str(document.get("cause") or ""))


def _result(check: Document) -> HookResult:
    evidence = dict(get_mapping(check, "evidence"))
    return HookResult(check["name"], check["passed"], check["reason"], evidence)


def failures(document: Document) -> list[Document]:
    """Green tasks that stopped by themselves: ``task``, ``reason``, ``exitCode``."""
    return _rows(get_mapping(document, "observation"), "failures", "task", "reason")


def nodes(document: Document) -> list[Document]:
    """The cluster's nodes, as last observed: ``address``, ``colour``, ``standing``."""
    looks = (
        get_mapping(get_mapping(document, key), "cluster") for key in ("rollback", "observation")
    )
    known = (_rows(look, "nodes", "address", "colour", "standing") for look in looks)
    return next(filter(None, known), [])


def verdict(document: Document) -> Document:
    """The latest verdict on the cluster: ``decision``, ``reasons``, ``evidence``. Empty during a
    rollback, when there is none."""
    if after := get_mapping(get_mapping(document, "outcome"), "cluster"):
        return after
    return (
        {}
        if "rollback" in document
        else get_mapping(get_mapping(document, "observation"), "verdict")
    )


def build_line(document: Document) -> str:
    """The build in one line. Empty if there is none."""
    build = get_mapping(document, "build")
    phase = f", phase {build['phase']}" if build.get("phase") else ""
    return f"{build['id']} {build.get('status') or 'running'}{phase}" if build.get("id") else ""


def texts(document: Document, key: str) -> list[str]:
    """The list of texts under ``key``, or an empty one."""
    found = document.get(key)
    return [str(one) for one in found] if isinstance(found, list) else []


def is_declared(found: Document) -> bool:
    """Whether a verdict's evidence, or an observation, knows only which nodes are ready."""
    return found.get("membership") == MemberListSource.DECLARED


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
        return f"{nodes_are(healthy)} ready"
    tolerance = found.get("tolerance")
    spare = (
        f"{healthy - tolerance} required" if isinstance(tolerance, int) else "quorum unconfirmed"
    )
    return f"{healthy} of {voters} voters healthy ({spare})"


def sentence(said: Document) -> str:
    """The reasons of a verdict."""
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
