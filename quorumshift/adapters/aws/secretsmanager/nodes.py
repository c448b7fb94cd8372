"""What the nodes want to know of their clients, as Secrets Manager has it: a JSON object with the
keys of :class:`~quorumshift.adapters.raft.security.NodeCredentials`."""

from __future__ import annotations

from typing import Any

from quorumshift.adapters.aws.secretsmanager.json_secret import JsonSecret
from quorumshift.adapters.raft.security import SECRET_CONTENT, NodeCredentials, read_credentials


class NodeSecret:
    """``name``: of the secret, or its ARN. Each call reads the secret again."""

    def __init__(self, secretsmanager: Any, name: str) -> None:
        self._secret = JsonSecret(
            secretsmanager,
            name,
            whose="the nodes' secret",
            key="raft.secret",
            content=SECRET_CONTENT,
        )

    def __call__(self) -> NodeCredentials:
        """What the secret says now. Raises ``MissingResource``; the error never quotes it."""
        return read_credentials(self._secret.read(), self._secret.refuse)
