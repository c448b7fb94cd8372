"""Advice for a stack's resource that was deleted by hand, which a stack update doesn't recreate."""

_MANUAL = "`quorumshift manual troubleshooting`"

RECREATE = "run `quorumshift install --restore-deleted`"
RECREATE_ROLE = f"create a role with the same name and policies (see {_MANUAL})"
_REPLACE_SECRET = (
    "give the secret a new name in [service.secrets], add its old full name to "
    "adopt.retired_secrets, and run `quorumshift install --apply-settings`, which deploys a new "
    "value"
)
REBUILD = f"reinstall the service and restore its data (see {_MANUAL})"
CLIENT_SECRETS = ("etcd-client", "etcd-app")
SECURE_SECRETS = (
    *CLIENT_SECRETS,
    *("etcd-admin", "vault-admin", "vault-app", "zookeeper-admin", "zookeeper-app"),
)
"""The names of the secrets of ``raft.secure``, after the service's prefix."""


def advise_on_deleted_secret(name: str) -> str:
    """A secret of ``raft.secure`` has values that the running members and their clients share."""
    return REBUILD if name.rpartition("/")[2] in SECURE_SECRETS else _REPLACE_SECRET


def describe_missing_alarm(name: str) -> str:
    """Explain what a deleted alarm means for a deployment, and where to find the fix."""
    return (
        f"alarm {name} doesn't exist, so it can't roll back a bad version (`quorumshift doctor` "
        "says how to recreate it)"
    )
