"""Finds the execution and the deployment that a Lambda event belongs to."""

from quorumshift.domain.arns import arn_suffix

_PATHS = {
    "execution": (
        "execution.name",  # a state of `deploy`
        "detail.name",  # a Step Functions event
    ),
    "deployment": (
        "deployment.id",  # a state of `deploy`
        "deploymentId",  # a state of `handover`
        "DeploymentId",  # a CodeDeploy hook
        "resourceArn",  # an ECS hook
        "requestPayload.DeploymentId",  # Lambda's record of a hook that crashed
        "detail.deploymentId",  # a CodeDeploy or ECS event
    ),
}


def find_invocation_ids(event: object) -> dict[str, str]:
    """Return the IDs that the event contains. Any event is accepted, even a malformed one."""
    return {
        name: arn_suffix(value)
        for name, paths in _PATHS.items()
        for path in reversed(paths)  # so that the first match wins
        if (value := _get_string_at(event, path))
    }


def _get_string_at(value: object, path: str) -> str:
    """Return the string at a dotted path in nested dictionaries, or an empty string."""
    for key in path.split("."):
        value = value.get(key) if isinstance(value, dict) else None
    return value if isinstance(value, str) else ""
