"""Runs a command with the restrictions of a default Docker container."""

from awsstage.ecs.tasks.relocation import can_mount

_RESTRICT = """
echo 0 > /proc/sys/user/max_user_namespaces
exec setpriv --bounding-set=-all --inh-caps=-all "$@"
"""


def without_user_namespaces(command):
    """Wrap the command so that it has no capabilities and can't create a user namespace. The limit
    is set inside a new namespace, so it doesn't affect the rest of the machine."""
    wrapper = ["unshare", "-Ur", "sh", "-ec", _RESTRICT, "sh"] if can_mount() else []
    return [*wrapper, *command]
