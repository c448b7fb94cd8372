"""The command to type first after an execution has failed. Every output names the same one."""

from __future__ import annotations

import shlex

from quorumshift.domain.messages.notice import Command

STATUS = Command("quorumshift status", "what serves, what runs, how the cluster stands")
VERIFY = Command("quorumshift verify", "is the cluster ready for another deployment?")
PLAN = Command("quorumshift plan", "where the votes are, and what each node's death would do")
_DOCTOR = Command("quorumshift doctor", "what is wrong in the account, and how to fix it")
_AFTER = {
    "ClientError": _DOCTOR,
    "ClusterInDanger": VERIFY,
    "ClusterUnsafe": VERIFY,
    "ClusterUnsettled": VERIFY,
    "DeploymentRefused": _DOCTOR,
    "MissingResource": _DOCTOR,
    "RollbackFailed": PLAN,
    "TrafficAstray": _DOCTOR,
}


def after_failure(error: str, execution: str, *, tasks_stopped: bool) -> Command:
    """``error``, ``execution``: their names. ``tasks_stopped``: green lost some."""
    report = Command(f"quorumshift report {shlex.quote(execution)}", "what the stopped tasks wrote")
    return _AFTER.get(error, report if tasks_stopped else STATUS)
