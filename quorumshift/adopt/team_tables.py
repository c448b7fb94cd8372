"""Drafts ``[environment]`` and ``[notifications]``, which only the team can fill in."""

from __future__ import annotations

import re
from collections.abc import Mapping

from quorumshift.config.service import Environment

_TAGS = ("environment", "env", "stage")
_PLAIN_NAME = re.compile(r"[A-Za-z0-9]([\w .-]*[A-Za-z0-9])?", re.ASCII)
_TABLES = """
# All installed resources are tagged with this name. Deletion protection is on,
# unless you use a non-production name such as staging, dev or test.
[environment]
name = "{name}" # {remark}

# Set at least one of these to be notified of a rollback or a lost quorum.
[notifications]
# email = "on-call@example.com"
# slack_secret = "slack-webhook" # a secret that holds a Slack webhook URL
"""


def with_team_tables(draft: str, tags: Mapping[str, str] | None = None, cluster: str = "") -> str:
    """Put both tables at the top of a draft. ``tags``, ``cluster``: of the running service."""
    name, remark = _environment(tags or {}, cluster)
    tables = _TABLES.format(name=name, remark=remark)
    return draft.replace("\n[service]\n", f"{tables}\n[service]\n", 1)


def _environment(tags: Mapping[str, str], cluster: str) -> tuple[str, str]:
    """Return the name of the environment, and where it comes from."""
    for wanted in _TAGS:
        for key, value in tags.items():
            if key.lower() == wanted and _PLAIN_NAME.fullmatch(value):
                return value, f"from the ECS service's {key} tag"
    if not Environment(cluster).is_kept:
        words = re.findall(r"[a-z]+", cluster.lower())
        name = next(word for word in words if not Environment(word).is_kept)
        return name, f"guessed from the ECS cluster name {cluster}"
    return Environment().name, "change this if the cluster isn't in production"
