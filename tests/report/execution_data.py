"""Builds the JSON data of an execution, filling in the keys that a test doesn't care about."""

from quorumshift.domain.cluster.health import assess_health
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.serialization import to_json
from quorumshift.report.read.execution import ExecutionData
from quorumshift.report.read.findings import list_findings
from quorumshift.report.read.progress import read_progress
from tests.domain.strategies import fleet

REVISION = {"from": "arn:x/app:6", "to": "arn:x/app:7", "image": "r@sha256:1", "registered": True}


def build_rollout(**keys):
    return {"id": "d-1", "progress": "running", **keys}


def build_verdict(decision="proceed", reasons=("Healthy.",), **evidence):
    """By default, three voters are healthy in term 7."""
    verdict = to_json(assess_health(fleet(3, 0), Policy()))
    changes = {"decision": decision, "reasons": list(reasons)}
    return verdict | changes | {"evidence": verdict["evidence"] | evidence}


def build_cluster(*nodes):
    """Each node is a dictionary with the keys that differ from a healthy blue voter's."""
    cluster = to_json(fleet(3, 0))
    return cluster | {"nodes": [cluster["nodes"][0] | node for node in nodes]}


def progress_of(document):
    return read_progress(ExecutionData.read(document))


def findings_of(document):
    return list_findings(ExecutionData.read(document), progress_of(document))
