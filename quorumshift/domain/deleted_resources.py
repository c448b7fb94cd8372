"""Advice for a stack's resource that was deleted by hand, which a stack update doesn't recreate."""

_MANUAL = "`quorumshift manual troubleshooting`"

RECREATE = "run `quorumshift install --restore-deleted`"
RECREATE_ROLE = f"create a role with the same name and policies (see {_MANUAL})"
REPLACE_SECRET = (
    "give the secret a new name in [service.secrets], add its old full name to "
    "adopt.retired_secrets, and run `quorumshift install --apply-settings`, which deploys a new "
    "value"
)
REBUILD = f"reinstall the service and restore its data (see {_MANUAL})"


def describe_missing_alarm(name: str) -> str:
    """Explain what a deleted alarm means for a deployment, and where to find the fix."""
    return (
        f"alarm {name} doesn't exist, so it can't roll back a bad version (`quorumshift doctor` "
        "says how to recreate it)"
    )
