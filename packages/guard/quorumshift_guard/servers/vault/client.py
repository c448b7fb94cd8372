"""Calls Vault's HTTP API, logs in with the caller's IAM role, and reads snapshots."""

import base64
import contextlib
import json
import re
import zlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from http import HTTPStatus
from http.client import HTTPResponse
from typing import Any

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import (
    CONNECT_SECONDS,
    LONGEST_TEXT,
    MOST_BYTES,
    CallFailed,
    NoReply,
    NotSent,
)
from quorumshift.adapters.http import SUCCESS, request
from quorumshift.domain.errors import SnapshotFailed
from quorumshift.servers.snapshots import CHUNK_BYTES, translate_download_errors
from quorumshift_guard.servers.vault.config import Login

RAFT = "sys/storage/raft"
REQUEST_SECONDS = 2.0
"""The limit for a call that one node answers by itself, or with one entry in the log."""
SLOW_REQUEST_SECONDS = 10.0
"""The limit for a change of the members, and for a call for which Vault asks KMS or STS."""
_LAST_FILE, _TAIL = b"SHA256SUMS.sealed", 16_384
"""The last file in a snapshot's archive, and within how many bytes of the end its name is."""
_STS_IS_DOWN = re.compile(r"upstream request: (?!received error code 403)")
"""Vault answers 400 also if STS throttles it, or does not answer."""
_LISTENER_OPTIONS = {
    "x-forwarded-for": "x_forwarded_for_reject_not_present",
    "request body too large": "max_request_size",
    "exceeds allowed element count": "max_json_array_element_count",
    "exceeds allowed nesting depth": "max_json_depth",
    "string value exceeds allowed length": "max_json_string_value_length",
    "exceeds allowed token count": "max_json_token",
    "exceeds maximum allowed header size": "max_token_header_size",
}
"""Maps a phrase in an error to the listener option that rejects every such request."""
_QUOTA = (
    "raise the rate limit quota, or add the paths that quorumshift calls to rate_limit_exempt_paths"
)

Json = Mapping[str, Any]


class Denied(CallFailed):
    """Vault refuses the token, the login, or any client like ours. The text is a sentence, with its
    remedy."""


class Failed(CallFailed):
    """Vault answered with an error."""

    def __init__(self, status: int, path: str, errors: str) -> None:
        advice = f"; {_QUOTA}" if status == HTTPStatus.TOO_MANY_REQUESTS else ""
        super().__init__(f"HTTP {status} for {path}: {errors}{advice}")
        self.status, self.errors = status, errors


@dataclass(frozen=True, slots=True)
class Reply:
    """A successful response. ``node_id``: empty without ``enable_response_header_raft_node_id``."""

    body: Json
    node_id: str


class VaultClient:
    """Sends requests to the nodes. Implements ``ports.SnapshotSource``."""

    def __init__(self, port: int, access: Access | None = None, login: Login | None = None) -> None:
        self.port = port
        self.access = access or Access()
        self._login = login or Login()
        self._token = ""

    def call_without_token(
        self, address: str, path: str, body: Json | None = None, seconds: float = REQUEST_SECONDS
    ) -> Reply:
        """Send a GET, or a POST if there's a body. No token is sent, so this is safe for a node
        that hasn't been identified yet. Raises ``CallFailed``."""
        with self._open_request(address, path, body, seconds, token="") as response:
            return _parse_reply(response)

    def call_with_token(
        self, address: str, path: str, body: Json | None = None, seconds: float = REQUEST_SECONDS
    ) -> Json:
        """Send an authenticated GET, or a POST if there's a body. Return the response's
        ``data``."""
        with self._open_with_token(address, path, body, seconds) as response:
            return _parse_reply(response).body.get("data") or {}

    def snapshot(self, address: str, seconds: float) -> Iterator[bytes]:
        """Stream a snapshot in the format of ``vault operator raft snapshot save``, and check that
        it's complete.

        Vault sends the HTTP status before it seals the hashes. If KMS then fails, the only symptom
        is that the archive lacks its last file, and it can't be restored.
        """
        unpacker = zlib.decompressobj(wbits=zlib.MAX_WBITS | 16)  # 16 selects gzip
        tail = b""
        with translate_download_errors(address, seconds):
            self.access.refresh(seconds)
            try:
                with self._open_with_token(address, f"{RAFT}/snapshot", None, seconds) as response:
                    while piece := response.read(CHUNK_BYTES):
                        tail = (tail + unpacker.decompress(piece))[-_TAIL:]
                        yield piece
            except Denied as error:
                raise SnapshotFailed(f"no snapshot was saved. {error}") from None
            if not unpacker.eof or _LAST_FILE not in tail:
                raise NoReply("the archive is incomplete")

    @contextlib.contextmanager
    def _open_with_token(
        self, address: str, path: str, body: Json | None, seconds: float
    ) -> Iterator[HTTPResponse]:
        """Send a request with the cached token. Get another if it's missing or rejected, since a
        token from an earlier login may have expired."""
        with contextlib.ExitStack() as stack:

            def send(token: str) -> HTTPResponse:
                return stack.enter_context(self._open_request(address, path, body, seconds, token))

            response = None
            if self._token:
                with contextlib.suppress(Denied):
                    response = send(self._token)
            yield response or send(self._fetch_token(address))

    def _fetch_token(self, address: str) -> str:
        """Log in with IAM and cache the token. Without a role, return the token in
        ``raft.secret``."""
        login = self._login
        if not login.role:
            if token := self.access.known.token:
                return token
            raise Denied('Vault requires a token. Store one under the "token" key of raft.secret.')
        try:
            reply = self.call_without_token(
                address, f"auth/{login.mount}/login", _build_iam_login(login), SLOW_REQUEST_SECONDS
            )
        except Failed as error:
            refused = error.status in (HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN)
            if not refused or _STS_IS_DOWN.search(error.errors):
                raise
            raise Denied(
                f"Vault rejected the IAM login for role {login.role} at auth/{login.mount} "
                f"({error.errors}). Enable the AWS auth method, and bind that role to the Lambda "
                "functions' IAM roles (docs/servers/vault.md)."
            ) from None
        self._token = str((reply.body.get("auth") or {}).get("client_token") or "")
        return self._token

    @contextlib.contextmanager
    def _open_request(
        self, address: str, path: str, body: Json | None, seconds: float, token: str
    ) -> Iterator[HTTPResponse]:
        """Send a request with ``token``, which may be empty, and yield the successful response.

        Raises ``Denied`` if the token or a listener option is at fault, and ``Failed`` for any
        other error status.
        """
        security = self.access.security
        # `security` already carries the token from raft.secret, and the previous one as a fallback.
        if token != self.access.known.token:
            security = replace(security, token=f"Bearer {token}" if token else "", old_token="")
        with request(
            address,
            self.port,
            f"/v1/{path}",
            body or {},
            seconds,
            security,
            "GET" if body is None else "POST",
            headers={"X-Vault-Request": "true"},  # a listener may require it
            connect_seconds=CONNECT_SECONDS,
        ) as response:
            if response.status not in SUCCESS:
                errors = _read_error_text(
                    response, token, security.old_token.removeprefix("Bearer ")
                )
                for phrase, option in _LISTENER_OPTIONS.items():
                    if phrase in errors:
                        raise Denied(
                            f"Vault rejected the request for {path} because of the {option} "
                            f"listener option ({errors}). Change that option, or set raft.port to "
                            "a listener without it."
                        )
                if not token or response.status != HTTPStatus.FORBIDDEN:
                    raise Failed(response.status, path, errors)
                raise Denied(
                    f"Vault rejected the token for {path} ({errors}). Use a valid service token "
                    "that has the default policy and the policy in docs/servers/vault.md. Its "
                    "token_bound_cidrs must include the caller's address."
                )
            yield response


def _parse_reply(response: HTTPResponse) -> Reply:
    body = json.loads(response.read(MOST_BYTES) or "{}")
    if not isinstance(body, dict):
        raise ValueError("the response is not a JSON object")
    return Reply(body, response.getheader("X-Vault-Raft-Node-Id") or "")


def _read_error_text(response: HTTPResponse, *tokens: str) -> str:
    """Return Vault's error messages on one line, with ``tokens`` masked. A body in any other format
    is never quoted."""
    try:
        text = " ".join(json.loads(response.read(MOST_BYTES))["errors"])
    except ValueError, KeyError, TypeError:
        return "the response is not in Vault's error format"
    # Strip the heading and bullets from a list such as "1 error occurred: * permission denied".
    text = text.rpartition(" occurred:")[2].replace("\t* ", "")
    for token in filter(None, tokens):
        text = text.replace(token, "***")
    lines = filter(None, text.splitlines())
    return ", ".join(lines)[: 2 * LONGEST_TEXT]


def _build_iam_login(login: Login) -> Json:
    """Build the body of an IAM login, which contains a signed GetCallerIdentity request. Vault
    sends that request to STS to learn who we are (Vault's documentation, "AWS auth method")."""
    from botocore.auth import SigV4Auth
    from botocore.awsrequest import AWSRequest
    from botocore.session import get_session

    credentials = get_session().get_credentials()
    if credentials is None:
        raise NotSent("no AWS credentials were found for the IAM login")
    region = login.sts_region
    domain = "amazonaws.com.cn" if region.startswith("cn-") else "amazonaws.com"
    url = f"https://sts.{region}.{domain}/" if region else f"https://sts.{domain}/"
    body = "Action=GetCallerIdentity&Version=2011-06-15"
    headers = {"Content-Type": "application/x-www-form-urlencoded; charset=utf-8"}
    if login.server_id:
        headers["X-Vault-AWS-IAM-Server-ID"] = login.server_id
    signed = AWSRequest("POST", url, headers, body)
    SigV4Auth(credentials.get_frozen_credentials(), "sts", region or "us-east-1").add_auth(signed)
    parts = {"url": url, "body": body, "headers": json.dumps(dict(signed.headers.items()))}
    encoded = {f"iam_request_{k}": base64.b64encode(v.encode()).decode() for k, v in parts.items()}
    return {"role": login.role, "iam_http_request_method": "POST", **encoded}
