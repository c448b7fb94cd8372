"""Signs the tokens with which quorumshift acts as root in a cluster that has ``raft.secure``.

etcd accepts any JSON Web Token that is signed with its key (``server/auth/jwt.go``). Unlike a login
with a password, that needs no quorum, and it works whichever passwords a snapshot has.

The launcher's archive includes this module, so it can import only what is packed with it.
"""

from __future__ import annotations

import base64
import contextlib
import hmac
import json
import re
import time

from quorumshift.domain.etcd_users import ROOT

_LIFETIME_SECONDS = 300
_CLAIMS = re.compile(rb"(?<=\.)[\w-]+(?=\.)")


def sign_root_token(key: str, auth_revision: int = 1) -> str:
    """Return a token for root. Reading or writing keys requires the cluster's current
    ``auth_revision``, which counts the changes to its users and roles. Other calls accept any."""
    expiry = int(time.time()) + _LIFETIME_SECONDS
    header = {"alg": "HS256", "typ": "JWT"}
    claims = {"username": ROOT, "revision": auth_revision, "exp": expiry}
    content = b".".join(_encode(json.dumps(part).encode()) for part in (header, claims))
    return b".".join((content, _encode(hmac.digest(key.encode(), content, "sha256")))).decode()


def list_token_users(text: bytes) -> set[str]:
    """Return the user of each token in ``text``, without checking any signature."""
    users = set()
    for claims in _CLAIMS.findall(text):
        with contextlib.suppress(ValueError, LookupError, TypeError, RecursionError):
            users.add(str(json.loads(base64.urlsafe_b64decode(claims + b"=="))["username"]))
    return users


def _encode(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")
