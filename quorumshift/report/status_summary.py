"""The three answers with which ``status`` begins: is there a quorum, how many more nodes may fail,
and what to type now. Text and JSON both take them from here."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.observe_only_text import NOT_GUARDED
from quorumshift.domain.recovery.gaps import QUORUM_LOST, RECOVER_ADVICE
from quorumshift.domain.recovery.routing import MISROUTED
from quorumshift.domain.serialization import from_json, get_mapping
from quorumshift.domain.text import and_list, nodes_are
from quorumshift.guard.model.unlocking import Unlock
from quorumshift.report.execution_data import is_declared

Status = Mapping[str, Any]


def answers(found: Status) -> dict[str, Any]:
    """Return the keys ``quorum``, ``tolerance``, ``next`` and ``nextCommand`` of a status."""
    evidence = get_mapping(get_mapping(found, "cluster"), "evidence")
    tolerance, quorum = evidence.get("tolerance"), None
    if found.get("quorum") is False or any(
        gap["code"] == QUORUM_LOST for gap in found.get("gaps", ())
    ):
        quorum = False
    elif evidence.get("leader") and isinstance(tolerance, int) and tolerance >= 0:
        quorum = True
    advice = found.get("next") or _next(found, quorum)
    return {
        "quorum": quorum,
        "tolerance": tolerance if quorum else None,
        "next": advice,
        "nextCommand": found.get("nextCommand", command_in(advice)),
    }


def command_in(advice: str) -> str | None:
    """The first command that a piece of advice names."""
    found = re.search(r"`((?:quorumshift|aws elbv2) [^`]+)`", advice)
    return found[1] if found else None


def answer_rows(found: Status) -> list[tuple[str, str]]:
    """The same as labelled lines."""
    said, evidence = answers(found), get_mapping(get_mapping(found, "cluster"), "evidence")
    healthy, voters = (len(evidence.get(key) or ()) for key in ("healthy", "voters"))
    if is_declared(evidence):
        whole = found["cluster"]["decision"] == Decision.PROCEED
        quorum = f"unknown for this server type: {nodes_are(healthy)} ready"
        tolerance = (
            f"unknown; {'one node can be restarted' if whole else 'do NOT stop another node'}"
        )
    elif said["quorum"]:
        quorum = f"OK: {healthy} of {voters} voters healthy ({evidence['quorum']} required)"
        spare = {0: "NO more nodes", 1: "1 more node"}.get(
            n := said["tolerance"], f"{n} more nodes"
        )
        tolerance = f"{spare} can fail without losing quorum"
    elif said["quorum"] is False:
        quorum, tolerance = "LOST: the cluster cannot accept writes", "none"
    else:
        why = "no leader is confirmed" if evidence else "cannot read the cluster's state"
        quorum, tolerance = f"unknown: {why}", "unknown"
    unlock = from_json(Unlock, found["unlock"]).text if found.get("unlock") else ""
    rows = [("quorum", quorum), ("tolerance", tolerance), ("next", said["next"])]
    if found.get("observeOnly"):
        rows.insert(0, ("guard", NOT_GUARDED))
    if paused := found.get("paused"):
        rows.insert(0, ("paused", f"{paused} has paused the deployment."))
    return [("unlocked", unlock), *rows] if unlock else rows


def advice_to_follow(found: Status) -> str:
    """Return the advice for a running execution that doesn't need a command from the operator."""
    return f"{_advice_while_deploying(found)}; follow the deployment with `quorumshift watch`"


def _advice_while_deploying(found: Status) -> str:
    """Point out any voter that is down. A single poll can't tell a restart from a failure."""
    cluster = get_mapping(found, "cluster")
    evidence = get_mapping(cluster, "evidence")
    names = {node["address"]: node.get("stableName") for node in found.get("nodes") or ()}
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


def _next(found: Status, quorum: bool | None) -> str:
    """The most urgent thing first."""
    execution, deployment = get_mapping(found, "execution"), get_mapping(found, "deployment")
    if found["cluster"] is None:
        return "run `quorumshift doctor`"
    if quorum is False:
        return RECOVER_ADVICE
    if get_mapping(found, "misrouted").get("code") == MISROUTED:
        return str(found["misrouted"]["fix"])
    if found.get("hold") and not execution:
        return str(found["hold"]["ways"])
    if deployment.get("waits"):
        return "run `quorumshift approve` or `quorumshift reject`"
    if found.get("repair") and not found.get("gaps"):
        return str(found["repair"])
    if execution:
        return advice_to_follow(found)
    if found.get("gaps"):
        return str(found["gaps"][0]["fix"])
    if deployment:
        return f"{_advice_while_deploying(found)}; a deployment is in progress"
    if found["cluster"].get("decision") != Decision.PROCEED:
        return "run `quorumshift verify`, and do not deploy until it passes"
    if found.get("misrouted"):  # only the test listener is wrong
        return str(found["misrouted"]["fix"])
    if get_mapping(found, "due").get("rule"):
        return "some nodes must be replaced (see `due` below)"
    return "read `risk` below before you deploy" if found.get("risk") else "nothing"
