"""Answers the three questions at the top of ``quorumshift status``: is there a quorum, how many
more nodes can fail, and what should the operator do next?

Both the text and the JSON output use these answers. ``status`` is the command's JSON object, in
which ``cluster`` is the health verdict and ``gaps`` lists the reasons why the quorum is
unprotected.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.observe_only_text import NOT_GUARDED
from quorumshift.domain.reconciler.gaps import QUORUM_LOST, RECOVER_ADVICE
from quorumshift.domain.reconciler.routing import MISROUTED
from quorumshift.domain.serialization import from_json, get_mapping
from quorumshift.domain.text import and_list, nodes_are
from quorumshift.guard.model.unlocking import Unlock
from quorumshift.report.execution_data import is_declared

Status = Mapping[str, Any]


def summarize_status(status: Status) -> dict[str, Any]:
    """Compute the ``quorum``, ``tolerance``, ``next`` and ``nextCommand`` keys of a status.

    ``quorum`` is ``None`` if it's unknown. Advice that's already in ``status`` takes precedence.
    """
    evidence = get_mapping(get_mapping(status, "cluster"), "evidence")
    tolerance = evidence.get("tolerance")
    quorum = None
    if status.get("quorum") is False or any(
        gap["code"] == QUORUM_LOST for gap in status.get("gaps", ())
    ):
        quorum = False
    elif evidence.get("leader") and isinstance(tolerance, int) and tolerance >= 0:
        quorum = True
    advice = status.get("next") or _choose_advice(status, quorum)
    return {
        "quorum": quorum,
        "tolerance": tolerance if quorum else None,
        "next": advice,
        "nextCommand": status.get("nextCommand", find_first_command(advice)),
    }


def find_first_command(advice: str) -> str | None:
    """Return the first ``quorumshift`` or ``aws elbv2`` command in backticks, if there is one."""
    match = re.search(r"`((?:quorumshift|aws elbv2) [^`]+)`", advice)
    return match[1] if match else None


def format_summary_rows(status: Status) -> list[tuple[str, str]]:
    """Format the three answers as (label, text) rows, below any notice that the guard is unlocked,
    paused or only observing."""
    summary = summarize_status(status)
    evidence = get_mapping(get_mapping(status, "cluster"), "evidence")
    healthy, voters = (len(evidence.get(key) or ()) for key in ("healthy", "voters"))
    if is_declared(evidence):
        is_healthy = status["cluster"]["decision"] == Decision.PROCEED
        quorum = f"unknown for this server type: {nodes_are(healthy)} ready"
        tolerance = (
            f"unknown; {'one node can be restarted' if is_healthy else 'do NOT stop another node'}"
        )
    elif summary["quorum"]:
        quorum = f"OK: {healthy} of {voters} voters healthy ({evidence['quorum']} required)"
        count = summary["tolerance"]
        spare = {0: "NO more nodes", 1: "1 more node"}.get(count, f"{count} more nodes")
        tolerance = f"{spare} can fail without losing quorum"
    elif summary["quorum"] is False:
        quorum, tolerance = "LOST: the cluster cannot accept writes", "none"
    else:
        why = "no leader is confirmed" if evidence else "cannot read the cluster's state"
        quorum, tolerance = f"unknown: {why}", "unknown"
    unlock = from_json(Unlock, status["unlock"]).text if status.get("unlock") else ""
    rows = [("quorum", quorum), ("tolerance", tolerance), ("next", summary["next"])]
    if status.get("observeOnly"):
        rows.insert(0, ("guard", NOT_GUARDED))
    if paused_by := status.get("paused"):
        rows.insert(0, ("paused", f"{paused_by} has paused the deployment."))
    return [("unlocked", unlock), *rows] if unlock else rows


def advise_watching(status: Status) -> str:
    """Return the advice for a running execution that doesn't need a command from the operator."""
    return f"{_advise_while_deploying(status)}; follow the deployment with `quorumshift watch`"


def _advise_while_deploying(status: Status) -> str:
    """Advise checking the logs of any voter that stays down during a deployment.

    The advice is conditional because a single poll can't tell a restart from a failure.
    """
    cluster = get_mapping(status, "cluster")
    evidence = get_mapping(cluster, "evidence")
    names = {node["address"]: node.get("stableName") for node in status.get("nodes") or ()}
    down = sorted(names.get(address) or address for address in evidence.get("unhealthy") or ())
    if down:
        condition = "it doesn't recover" if len(down) == 1 else "they don't recover"
        return (
            f"leave the other tasks running, and check the logs for {and_list(down)} if {condition}"
        )
    # Without a leader, no voter is listed as unhealthy. Nor is a declared node that has no task.
    if cluster.get("decision") != Decision.PROCEED:
        return "leave all tasks running, and check the node logs if the cluster stays unhealthy"
    return "nothing to do"


def _choose_advice(status: Status, quorum: bool | None) -> str:
    """Choose what the operator should do next, checking the most urgent conditions first."""
    execution = get_mapping(status, "execution")
    deployment = get_mapping(status, "deployment")
    if status["cluster"] is None:
        return "run `quorumshift doctor`"
    if quorum is False:
        return RECOVER_ADVICE
    if get_mapping(status, "misrouted").get("code") == MISROUTED:  # production traffic is affected
        return str(status["misrouted"]["fix"])
    if status.get("hold") and not execution:
        return str(status["hold"]["ways"])  # the options for ending the hold
    if deployment.get("waits"):
        return "run `quorumshift approve` or `quorumshift reject`"
    if status.get("missingImage") and not (execution or deployment):  # a repair needs a new task
        return (
            "push the missing image again, or run `quorumshift deploy --image TAG` with another "
            "one. Until then, don't stop any task"
        )
    if status.get("repair") and not status.get("gaps"):
        return str(status["repair"])
    if execution:
        return advise_watching(status)
    if status.get("gaps"):
        return str(status["gaps"][0]["fix"])
    if deployment:
        return f"{_advise_while_deploying(status)}; a deployment is in progress"
    if status["cluster"].get("decision") != Decision.PROCEED:
        return "run `quorumshift verify`, and do not deploy until it passes"
    if status.get("misrouted"):  # only the test listener is wrong
        return str(status["misrouted"]["fix"])
    if status.get("warnings"):
        return str(status["warnings"][0]["fix"])
    if get_mapping(status, "due").get("rule"):  # a rule is blocking their replacement
        return "some nodes must be replaced (see `due` below)"
    return "read `risk` below before you deploy" if status.get("risk") else "nothing"
