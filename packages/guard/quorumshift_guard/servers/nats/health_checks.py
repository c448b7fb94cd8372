"""Knows which of NATS's health checks need a quorum."""

import re

SAFE_PATH = "/healthz?js-enabled-only=true"
_NEEDS_QUORUM = re.compile(r"/healthz(?!\S*js-enabled)")


def needs_quorum(check: str) -> bool:
    """Whether a command or URL needs a meta leader, as even ``js-server-only`` does in 2.9 and
    2.10."""
    return bool(_NEEDS_QUORUM.search(check))
