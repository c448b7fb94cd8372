"""Records every call to the simulated AWS API, along with its caller.

Each Lambda execution environment signs requests with its own access key ID, so the
``Authorization`` header identifies the calling function.
"""

import re
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qs

_CREDENTIAL = re.compile(r"Credential=(?P<key>[^/]+)/[^/]+/[^/]+/(?P<service>[^/]+)/")
_ERROR_IN_JSON = re.compile(rb'"__type"\s*:\s*"(?:[^"#]*#)?(\w+)')
_ERROR_IN_XML = re.compile(rb"<Code>([\w.]+)</Code>")

# Services whose IAM prefix differs from their signing name.
_IAM_PREFIX = {"monitoring": "cloudwatch"}
# Operations whose IAM action has a different name.
_IAM_ACTION = {
    ("lambda", "Invoke"): "InvokeFunction",
    ("s3", "HeadObject"): "GetObject",  # Amazon S3 API Reference, HeadObject
    # Amazon S3 User Guide, "Multipart upload API and permissions".
    ("s3", "CreateMultipartUpload"): "PutObject",
    ("s3", "UploadPart"): "PutObject",
    ("s3", "ListObjectsV2"): "ListBucket",
    ("s3", "CompleteMultipartUpload"): "PutObject",
}
# Services whose name in botocore differs from their signing name.
_BOTOCORE_NAME = {"states": "stepfunctions", "elasticloadbalancing": "elbv2"}


def iam_action(service: str, operation: str) -> str:
    """Return the IAM action that an operation requires, such as ``lambda:InvokeFunction``."""
    return f"{service}:{_IAM_ACTION.get((service, operation), operation)}"


@dataclass(frozen=True, slots=True)
class Call:
    """One API call.

    ``at``: the Unix time of the response.
    ``service``: the IAM prefix, such as ``elasticloadbalancing``.
    ``operation``: the API operation, such as ``DescribeRules``.
    ``caller``: the calling Lambda function's name, or an empty string for any other caller.
    ``error``: the error code, or an empty string if the call succeeded.
    """

    at: float
    service: str
    operation: str
    caller: str
    error: str

    @property
    def action(self) -> str:
        """The IAM action that the call requires."""
        return iam_action(self.service, self.operation)


class CallLog:
    """A thread-safe log of API calls, which also tracks the owner of each access key.

    ``listeners`` get each request's access key ID, IAM action, WSGI environment and body.
    """

    def __init__(self) -> None:
        self.listeners: list[Callable[[str, str, Mapping[str, Any], bytes], None]] = []
        self._calls: list[Call] = []
        self._callers: dict[str, str] = {}
        self._roles: dict[str, str] = {}
        self._lock = threading.Lock()

    def register_access_key(self, access_key: str, caller: str, role: str = "") -> None:
        """Record that an access key ID belongs to ``caller``, which has assumed ``role``."""
        with self._lock:
            self._callers[access_key] = caller
            self._roles[access_key] = role

    def role(self, access_key: str) -> str:
        """Return the ARN of an access key's role, or an empty string if it has none."""
        with self._lock:
            return self._roles.get(access_key, "")

    def caller(self, access_key: str) -> str:
        """Return the name of the Lambda function that owns an access key, or an empty string."""
        with self._lock:
            return self._callers.get(access_key, "")

    def add(self, service: str, operation: str, caller: str, error: str) -> None:
        """Record a completed call."""
        with self._lock:
            self._calls.append(Call(time.time(), service, operation, caller, error))

    def all(self) -> list[Call]:
        """Return the calls so far, in order of completion."""
        with self._lock:
            return list(self._calls)

    def count(self, *, functions_only: bool = True) -> int:
        """Count the calls so far, by default only those from Lambda functions."""
        return sum(1 for call in self.all() if call.caller or not functions_only)


@dataclass(frozen=True, slots=True)
class Signature:
    """The access key ID and the service's signing name from a request's signature."""

    key: str
    signing_name: str

    @property
    def service(self) -> str:
        """The service's IAM prefix."""
        return _IAM_PREFIX.get(self.signing_name, self.signing_name)


def parse_signature(environ: Mapping[str, Any]) -> Signature:
    """Parse a WSGI request's ``Authorization`` header. An unsigned request gives empty fields."""
    match = _CREDENTIAL.search(str(environ.get("HTTP_AUTHORIZATION", "")))
    return Signature(match["key"], match["service"]) if match else Signature("", "")


def identify_operation(environ: Mapping[str, Any], body: bytes, signing_name: str) -> str:
    """Return a request's operation name, from its target header, ``Action`` field or path. Fall
    back to the HTTP method and path if the operation is unknown."""
    if target := environ.get("HTTP_X_AMZ_TARGET"):
        return str(target).rpartition(".")[2]
    if str(environ.get("CONTENT_TYPE", "")).startswith("application/x-www-form-urlencoded"):
        action = parse_qs(body.decode("utf-8", "replace")).get("Action")
        if action:
            return action[0]
    return (
        _match_rest_operation(environ, signing_name)
        or f"{environ['REQUEST_METHOD']} {environ['PATH_INFO']}"
    )


def parse_error_code(status: int, headers: Mapping[str, str], body: bytes) -> str:
    """Return a response's error code, or an empty string on success. The names in ``headers`` must
    be in lower case."""
    if status < 400:
        return ""
    if error_type := headers.get("x-amzn-errortype"):
        return error_type.partition(":")[0]
    match = _ERROR_IN_JSON.search(body) or _ERROR_IN_XML.search(body)
    return match[1].decode() if match else str(status)


def _match_rest_operation(environ: Mapping[str, Any], signing_name: str) -> str:
    """Identify a REST API's operation by method and path. Return an empty string if none
    matches."""
    from botocore.exceptions import UnknownServiceError
    from moto.core.request import Request
    from moto.core.routing import get_service_router
    from werkzeug.exceptions import HTTPException

    router: Callable[[str], Any] = get_service_router
    service = _BOTOCORE_NAME.get(signing_name, signing_name or "s3")  # assume S3 if unsigned
    try:
        operation_model, _ = router(service).match(Request(dict(environ)))
    except HTTPException, NotImplementedError, UnknownServiceError:
        return ""
    return str(operation_model.name)
