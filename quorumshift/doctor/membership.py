"""Detects static membership from a container's settings.

If one ECS service runs all nodes, the guard assumes managed membership, which would be wrong for
such a cluster.
"""

import re
from collections.abc import Mapping

from quorumshift import registry

FIX = (
    "run each node in its own ECS service, and list the services in cluster.services. If "
    'replacement tasks do join with a new member ID, set cluster.membership = "managed" instead'
)


def why_static(dialect: str, variables: Mapping[str, str], command: str) -> str:
    """Return a warning if the container hard-codes its node ID or member list, or else an empty
    string.

    A command-line option overrides a variable. A value that a shell computes doesn't count, because
    it may differ for each task.
    """
    # Each setting is a variable or an option, such as ZOO_MY_ID or -node-id.
    for setting in registry.server_kind(dialect).static_settings:
        option = re.search(rf"(?<!\S){re.escape(setting)}[= ]+(\S+)", command)
        value = option[1] if option else variables.get(setting, "")
        if value and not re.search(r"[$`{]", value):
            return (
                f"{setting} is hard-coded, which suggests static membership, but the guard would "
                "treat it as managed and remove replaced members"
            )
    return ""
