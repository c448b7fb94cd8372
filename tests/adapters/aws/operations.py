"""Finds the AWS operations that the product calls, by parsing its source code."""

import ast

from tests.source_files import list_product_modules

PACKAGES = (
    *(f"quorumshift.{name}" for name in ("adapters", "adopt", "doctor", "engines", "servers")),
    "quorumshift_guard",
)
SERVICES = (
    *("application-autoscaling", "cloudwatch", "codebuild", "codedeploy", "ec2", "ecr", "ecs"),
    *("elbv2", "iam", "lambda", "logs", "scheduler", "secretsmanager", "service-quotas", "sns"),
    *("ssm", "stepfunctions", "sts"),
)


def find_called_methods() -> dict[str, str]:
    """Map the name of every directly called method to one ``file:line`` that calls it.

    The sandbox is excluded, because its resources have their own names and are always deleted.
    """
    locations: dict[str, str] = {}
    for path in list_product_modules(*PACKAGES).values():
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
                locations[node.func.attr] = f"{path.name}:{node.lineno}"
    return locations
