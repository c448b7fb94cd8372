"""Evaluates IAM policies, and lists the actions that commands need."""

import fnmatch
import json
from unittest import mock

from awsstage.iam.simulator import SimulatorEngine
from infra.permissions.callers import COMMANDS
from quorumshift.doctor.diagnose import list_all_queries

PREFIX = "arn:aws::us-east-1:123456789012:"


def build_resource_arn(action, resource):
    service = action.partition(":")[0]
    region = "" if service in ("iam", "s3") or resource.startswith("dashboard/") else "us-east-1"
    return f"arn:aws:{service}:{region}:{'' if service == 's3' else '123456789012'}:{resource}"


def allows(policy, action, resource=None, context=None):
    """Return whether the policy allows the action on ``resource``, or on any resource if that is
    omitted."""
    if resource is None:
        patterns = (pattern for statement in policy["Statement"] for pattern in statement["Action"])
        return any(fnmatch.fnmatchcase(action, pattern) for pattern in patterns)
    context_values = {key: [value] for key, value in (context or {}).items()}
    with mock.patch("awsstage.iam.simulator.policies_of", return_value=[json.dumps(policy)]):
        result = SimulatorEngine().result(
            "role", action, build_resource_arn(action, resource), context_values
        )
    return result["EvalDecision"] == "allowed"


def list_required_actions(*verbs):
    """Return the IAM actions that these commands and ``doctor`` need, except for blue/green's."""
    actions = {
        action
        for names, needs in COMMANDS.items()
        if {*names} & {*verbs}
        for action in needs.list_actions()
    }
    actions |= {action for query in list_all_queries() for action in query.actions}
    return {action for action in actions if not action.startswith(("codedeploy:", "route53:"))}
