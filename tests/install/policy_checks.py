"""TODO"""

from __future__ import annotations

import fnmatch
import json
from unittest import mock

from awsstage.iam.simulator import SimulatorEngine
from infra.permissions.callers import COMMANDS
from quorumshift.doctor.diagnose import list_all_queries

PREFIX = "arn:aws::us-east-1:123456789012:"


def arn_for(action, resource):
    service = action.partition(":")[0]
    region = "" if service in ("iam", "s3") or resource.startswith("dashboard/") else "us-east-1"
    return f"arn:aws:{service}:{region}:{'' if service == 's3' else '123456789012'}:{resource}"


def allows(policy, action, resource=None, context=None):
    """Without a resource: whether the action is allowed on any."""
    if resource is None:
        patterns = (one for statement in policy["Statement"] for one in statement["Action"])
        return any(fnmatch.fnmatchcase(action, one) for one in patterns)
    given = {key: [value] for key, value in (context or {}).items()}
    with mock.patch("awsstage.iam.simulator.policies_of", return_value=[json.dumps(policy)]):
        result = SimulatorEngine().result("role", action, arn_for(action, resource), given)
    return result["EvalDecision"] == "allowed"


def needed(*verbs):
    found = {
        one
        for names, needs in COMMANDS.items()
        if {*names} & {*verbs}
        for one in needs.list_actions()
    }
    found |= {action for query in list_all_queries() for action in query.actions}
    return {one for one in found if not one.startswith("codedeploy:")}
