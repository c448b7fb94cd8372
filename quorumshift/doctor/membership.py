"""Recognises static members by their container. In one service they would count as managed."""

from __future__ import annotations

import re
from collections.abc import Mapping

from quorumshift import registry

FIX = (
    "run each node in its own ECS service, and list the services in cluster.services. If "
    'replacement tasks do join with a new member ID, set cluster.membership = "managed" instead'
)


def why_static(dialect: str, variables: Mapping[str, str], command: str) -> str:
    """Say what fixes a node's id or its member list; empty: nothing that ECS shows. An option
    whose value a shell computes may differ for each task."""
    for setting in registry.server_kind(dialect).static_settings:
        given = re.search(rf"(?<!\S){re.escape(setting)}[= ]+(\S+)", command)
        value = given[1] if given else variables.get(setting, "")
        if value and not re.search(r"[$`{]", value):
            return (
                f"{setting} is hard-coded, which suggests static membership, but the guard would "
                "treat it as managed and remove replaced members"
            )
    return ""
