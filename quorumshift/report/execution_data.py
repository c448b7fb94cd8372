"""Reads values from a *document*, the JSON data of a ``deploy`` execution.

The states store their results in the document under these keys, among others:

- ``observation``: the latest poll of the deployment. It includes ``rollout`` (the engine's status),
  ``meaning`` (the decision on whether to continue) and ``verdict`` (the cluster's health, with the
  ``evidence`` for it).
- ``stop``: present once the execution has tried to stop the deployment.
- ``rollback``: the latest poll of the rollback.
- ``outcome``: the final result.

Nothing here fails on unexpected data, because another release may have run the execution, and Step
Functions may have truncated the data.

A deployment whose ``restores`` key is true is itself a rollback to the good version. A *record* is
the JSON summary of an execution that commands print.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.deployment.alarm_versions import add_version_clause
from quorumshift.domain.deployment.approval import Approval, ApprovalPoint, find_approval
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.deployment.stop_records import StopRequest, find_stop
from quorumshift.domain.rules import Phase
from quorumshift.domain.serialization import get_mapping
from quorumshift.domain.text import nodes_are

Document = Mapping[str, Any]


def list_completed_steps(document: Document) -> list[Document]:
    """List the completed steps of a rolling deployment, followed by those of its rollback.

    Each has ``kind``, ``address``, ``reason``, ``at``, and ``back``, which is true in the rollback.
    """
    deployment_poll = get_mapping(document, "observation")
    rollback_poll = get_mapping(get_mapping(document, "rollback"), "poll")
    return [
        {**step, "back": is_rollback}
        for poll, is_rollback in ((deployment_poll, False), (rollback_poll, True))
        for step in _get_valid_rows(poll, "steps", "kind", "address", "reason")
        if isinstance(step.get("at"), (int, float))
    ]


def get_last_poll(document: Document) -> Document:
    """Return the latest poll of a rolling deployment or its rollback.

    The result is empty if the deployment has stopped and the rollback hasn't been polled yet.
    """
    deployment_poll = {} if "stop" in document else get_mapping(document, "observation")
    return get_mapping(get_mapping(document, "rollback"), "poll") or deployment_poll


def get_phase(document: Document) -> str:
    """Return the phase of a running rolling deployment, inferring it if none is stored, as with
    earlier releases."""
    if "stop" in document or get_mapping(document, "deployment").get("restores"):
        return Phase.ROLLING_BACK.value
    default_phase = Phase.REPLACING if get_mapping(document, "deployment") else Phase.PREPARING
    return str(get_mapping(document, "observation").get("phase") or default_phase.value)


def format_phase(name: object) -> str:
    """Convert a phase's name to words: ``rollingBack`` → ``rolling back``."""
    return re.sub("[A-Z]", lambda capital: f" {capital[0].lower()}", str(name or ""))


def format_wait_with_rule(poll: Document) -> str:
    """Format a poll's or record's reason for waiting, prefixed with the name of any rule that
    blocks the next node."""
    rule = poll.get("rule")
    text = str(poll.get("waitsFor") or "")
    return f"{rule}: {text}" if rule and text else text


def explain_wait(document: Document) -> str:
    """Return what a rolling deployment is waiting for, or an empty string if it has ended or is
    being stopped."""
    observation = get_mapping(document, "observation")
    is_in_progress = (
        get_mapping(observation, "meaning").get("decision") == "wait" and "stop" not in document
    )
    return str(observation.get("waitsFor") or "") if is_in_progress else ""


def get_traffic_split(document: Document) -> Document:
    """Return the last measured traffic percentages, ``{"blue", "green"}``, or an empty mapping."""
    rollouts = (
        get_mapping(get_mapping(document, key), "rollout") for key in ("rollback", "observation")
    )
    splits = (get_mapping(engine_status, "traffic") for engine_status in rollouts)
    return next((split for split in splits if _is_traffic_split(split)), {})


def get_rollout(document: Document) -> Document:
    """Return the deployment's status as the engine last reported it, or an empty mapping."""
    return get_mapping(get_mapping(document, "observation"), "rollout")


def list_stages(document: Document) -> list[Document]:
    """List the deployment's stages in order, each with ``name``, ``status`` and ``message``."""
    return _get_valid_rows(get_rollout(document), "stages", "name", "status")


def list_check_results(document: Document) -> list[Document]:
    """List the hook and check results from the final outcome, or else from the latest poll."""
    sections = (get_mapping(document, key) for key in ("outcome", "observation"))
    candidates = (
        _get_valid_rows(section, "checks", "name", "passed", "reason") for section in sections
    )
    return next(filter(None, candidates), [])


def list_alarms(document: Document) -> list[Document]:
    """List the deployment's alarms, each with ``name``, ``ringing`` (in ALARM state), ``reason``
    and ``off`` (disabled in the deployment group)."""
    return _get_valid_rows(get_mapping(document, "observation"), "alarms", "name", "ringing")


def format_alarm(alarm: Document) -> str:
    """Return the name of an alarm from ``list_alarms``, with the version that it measures."""
    return add_version_clause(str(alarm["name"]), str(alarm.get("measures")))


def ignores_all_alarms(document: Document) -> bool:
    """Whether the request asked that no alarm should stop the deployment."""
    return get_rollout(document).get("ignoresAlarms") is True


def format_ignored_alarm_suffix(document: Document, name: str) -> str:
    """Return the clause to print after a firing alarm that the request has overridden."""
    if ignores_all_alarms(document):
        return " (all alarms are ignored)"
    ignored_names = get_strings(get_mapping(document, "verification"), "ignoredAlarms")
    return " (ignored)" if name in ignored_names else ""


def get_approval(document: Document, point: ApprovalPoint | None = None) -> Approval:
    """Return the state of the approval at ``point``, or of the latest approval by default."""
    return find_approval(map(_parse_hook_result, list_check_results(document)), point)


def find_stop_request(document: Document) -> StopRequest | None:
    """Find who stopped the deployment and why, in an execution's data or in its record."""
    record_checks = _get_valid_rows(document, "checks", "name", "passed", "reason")
    return find_stop(
        map(_parse_hook_result, record_checks or list_check_results(document)),
        str(document.get("cause") or ""),
    )


def _parse_hook_result(check: Document) -> HookResult:
    evidence = dict(get_mapping(check, "evidence"))
    return HookResult(check["name"], check["passed"], check["reason"], evidence)


def list_failed_tasks(document: Document) -> list[Document]:
    """List the new tasks that failed, each with ``task``, ``reason`` and ``exitCode``."""
    return _get_valid_rows(get_mapping(document, "observation"), "failures", "task", "reason")


def list_observed_nodes(document: Document) -> list[Document]:
    """List the nodes as last observed, with ``address``, ``colour`` and ``standing`` (its role)."""
    clusters = (
        get_mapping(get_mapping(document, key), "cluster") for key in ("rollback", "observation")
    )
    candidates = (
        _get_valid_rows(cluster, "nodes", "address", "colour", "standing") for cluster in clusters
    )
    return next(filter(None, candidates), [])


def get_health_verdict(document: Document) -> Document:
    """Return the latest verdict on the cluster's health, with ``decision``, ``reasons`` and
    ``evidence``. The result is empty during a rollback, which has no verdict."""
    if final_verdict := get_mapping(get_mapping(document, "outcome"), "cluster"):
        return final_verdict
    if "rollback" in document:
        return {}
    return get_mapping(get_mapping(document, "observation"), "verdict")


def describe_build(document: Document) -> str:
    """Describe the image build's status, or return an empty string if there's no build."""
    build = get_mapping(document, "build")
    phase = f", phase {build['phase']}" if build.get("phase") else ""
    return f"{build['id']} {build.get('status') or 'running'}{phase}" if build.get("id") else ""


def get_strings(document: Document, key: str) -> list[str]:
    """Return the list under ``key`` as strings, or an empty list if the value isn't a list."""
    values = document.get(key)
    return [str(value) for value in values] if isinstance(values, list) else []


def is_declared(evidence: Document) -> bool:
    """Whether a verdict's evidence (or an observation) is for a declared server, which reports
    readiness but no member list."""
    return evidence.get("membership") == MemberListSource.DECLARED


def format_cluster_line(evidence: Document) -> str:
    """Summarize a verdict's evidence in one line: the members, the leader and their health."""
    voters, learners, healthy = (
        get_strings(evidence, key) for key in ("voters", "learners", "healthy")
    )
    if is_declared(evidence):
        leader_clause = f"; leader {evidence['leader']}" if evidence.get("leader") else ""
        return f"nodes {', '.join(voters) or 'none'}{leader_clause}; {len(healthy)} ready"
    learners_clause = f"; learners {', '.join(learners)}" if learners else ""
    return (
        f"voters {', '.join(voters) or 'unknown'}{learners_clause}; "
        f"leader {evidence.get('leader') or 'none'}, term {evidence.get('term')}; "
        f"{len(healthy)} of {len(voters)} healthy"
    )


def format_healthy_count(evidence: Document) -> str:
    """Report how many voters are healthy and how many the quorum requires.

    This replaces a verdict's reasons during a rolling deployment, because they would advise
    bringing back a voter that was stopped on purpose.
    """
    healthy, voters = (len(get_strings(evidence, key)) for key in ("healthy", "voters"))
    if is_declared(evidence):
        return f"{nodes_are(healthy)} ready"
    tolerance = evidence.get("tolerance")
    requirement = (
        f"{healthy - tolerance} required" if isinstance(tolerance, int) else "quorum unconfirmed"
    )
    return f"{healthy} of {voters} voters healthy ({requirement})"


def join_verdict_reasons(health_verdict: Document) -> str:
    return " ".join(get_strings(health_verdict, "reasons"))


def _get_valid_rows(document: Document, key: str, *required_keys: str) -> list[Document]:
    """Return the objects in the list under ``key``, skipping any that lack a required key."""
    value = document.get(key)
    rows = value if isinstance(value, list) else []
    return [row for row in rows if isinstance(row, Mapping) and _has_keys(row, required_keys)]


def _has_keys(row: Document, required_keys: Iterable[str]) -> bool:
    """Whether each required key holds a string or a boolean."""
    return all(isinstance(row.get(key), (str, bool)) for key in required_keys)


def _is_traffic_split(split: Document) -> bool:
    return all(isinstance(split.get(colour), (int, float)) for colour in ("blue", "green"))
