"""Drafts ``[environment]`` and ``[notifications]``, which only the team can fill in."""

import json
import re
import secrets
from collections.abc import Mapping

from quorumshift.config.service import Environment

_ENVIRONMENT_TAG_KEYS = ("environment", "env", "stage")
_PLAIN_NAME = re.compile(r"[A-Za-z0-9]([\w .-]*[A-Za-z0-9])?", re.ASCII)
_TABLES_TEMPLATE = """
# All installed resources are tagged with this name. Deletion protection is on,
# unless you use a non-production name such as staging, dev or test.
[environment]
name = "{name}" # {remark}

# Who is notified of a rollback or a lost quorum. In production, you must set one of these.
[notifications]
{email}
# slack_secret = "slack-webhook" # a secret that holds a Slack webhook URL
"""
_EXAMPLE_EMAIL = '# email = "on-call@example.com"'


def insert_team_tables(draft: str, tags: Mapping[str, str] | None = None, cluster: str = "") -> str:
    """Insert ``[environment]`` and ``[notifications]`` before a draft's ``[service]`` table. The
    running service's tags and cluster name, if any, suggest the environment's name."""
    name, remark = _guess_environment(tags or {}, cluster)
    tables = _TABLES_TEMPLATE.format(name=name, remark=remark, email=_EXAMPLE_EMAIL)
    return draft.replace("\n[service]\n", f"{tables}\n[service]\n", 1)


def insert_email(draft: str, address: str) -> str:
    """Set ``notifications.email`` in a draft that has the team's tables."""
    return draft.replace(_EXAMPLE_EMAIL, f"email = {json.dumps(address, ensure_ascii=False)}", 1)


def insert_id(draft: str) -> str:
    """Add a random ``service.id`` below the draft's ``service.name``."""
    line = f'id = "{secrets.token_hex(8)}" # tells this service from others with the same name\n'
    return re.sub(
        r"(?ms)^\[service\]\n.*?^name *=.*?\n", lambda name: name[0] + line, draft, count=1
    )


def _guess_environment(tags: Mapping[str, str], cluster: str) -> tuple[str, str]:
    """Return the environment's name, and a remark for the draft that explains the choice.

    A tag comes first, then a non-production word in the cluster's name, and then the default.
    ``is_kept`` is true for any name that is treated as production.
    """
    for tag_key in _ENVIRONMENT_TAG_KEYS:
        for key, value in tags.items():
            if key.lower() == tag_key and _PLAIN_NAME.fullmatch(value):
                return value, f"from the ECS service's {key} tag"
    if not Environment(cluster).is_kept:
        words = re.findall(r"[a-z]+", cluster.lower())
        name = next(word for word in words if not Environment(word).is_kept)
        return name, f"guessed from the ECS cluster name {cluster}"
    return Environment().name, "change this if the cluster isn't in production"
