"""Which operations of AWS the adapters call, read from their text."""

from __future__ import annotations

import ast
from pathlib import Path

import quorumshift

ROOT = Path(quorumshift.__file__).parent
SERVICES = (
    *("application-autoscaling", "cloudwatch", "codebuild", "codedeploy", "ec2", "ecr", "ecs"),
    *("elbv2", "iam", "lambda", "logs", "scheduler", "secretsmanager", "service-quotas", "sns"),
    *("ssm", "stepfunctions", "sts"),
)


def called() -> dict[str, str]:
    """Every operation that the adapters call right there → where. Those of a sandbox are left out:
    what it makes has names of its own, and is removed whatever happens."""
    found: dict[str, str] = {}
    folders = ("adapters", "adopt", "doctor", "engines", "guard", "servers")
    for path in (each for folder in folders for each in (ROOT / folder).rglob("*.py")):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
                found[node.func.attr] = f"{path.name}:{node.lineno}"
    return found
