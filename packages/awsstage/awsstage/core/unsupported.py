"""Reports unsupported features with a clear error that clients don't retry.

moto answers an unimplemented operation with status 500, which SDKs retry and then report like an
AWS outage. It also accepts some requests without carrying them out. The simulator turns both into a
400 response with a dedicated error code.
"""

import json
from collections.abc import Mapping
from typing import Any
from xml.sax.saxutils import escape

from awsstage.core.patching import patch_moto

UNSUPPORTED_ERROR_CODE = "StageDoesNotImplement"
INTERNAL_ERROR_CODE = "StageBroke"

HttpResponse = tuple[int, list[tuple[str, str]], bytes]
"""The status, headers and body."""


class NotStaged(NotImplementedError):
    """The request needs a feature that the simulator lacks. The message should name the feature and
    where to add it.

    ``blamed``: whether the message already names the affected resource.
    """

    blamed = False


class Refused(Exception):
    """The request is rejected with a 400 response that has this exception's ``code`` and
    message."""

    code = "ValidationException"


def build_error_response(
    environ: Mapping[str, Any], service: str, code: str, message: str
) -> HttpResponse:
    """Return a 400 response in the same protocol as the WSGI request ``environ``."""
    if environ.get("HTTP_X_AMZ_TARGET"):
        return _build_json_error(code, message, "application/x-amz-json-1.1")
    if str(environ.get("CONTENT_TYPE", "")).startswith("application/x-www-form-urlencoded"):
        return _build_query_protocol_error(service, code, message)
    if service in ("s3", ""):
        inner = f"<Code>{code}</Code><Message>{escape(message)}</Message>"
        return _build_xml_error(f"<Error>{inner}</Error>")
    return _build_json_error(code, message, "application/json")


def describe_unsupported_operation(service: str, operation: str, reason: str = "") -> str:
    """Return the error message for an operation that isn't implemented."""
    return (
        f"{service}:{operation} is not supported by the AWS simulator"
        + (f" ({reason})" if reason else "")
        + ". Neither moto nor awsstage implements it."
    )


def _build_json_error(code: str, message: str, content_type: str) -> HttpResponse:
    body = json.dumps({"__type": code, "message": message}).encode()
    return 400, [("Content-Type", content_type), ("x-amzn-errortype", code)], body


def _build_query_protocol_error(service: str, code: str, message: str) -> HttpResponse:
    inner = f"<Code>{code}</Code><Message>{escape(message)}</Message>"
    if service == "ec2":
        return _build_xml_error(f"<Response><Errors><Error>{inner}</Error></Errors></Response>")
    return _build_xml_error(
        f"<ErrorResponse><Error><Type>Sender</Type>{inner}</Error></ErrorResponse>"
    )


def _build_xml_error(text: str) -> HttpResponse:
    return 400, [("Content-Type", "text/xml")], f'<?xml version="1.0"?>{text}'.encode()


class UnsupportedFeaturesEngine:
    """Raises an error for features that moto would silently ignore."""

    def install(self) -> None:
        """Reject the CloudWatch Logs filter patterns that moto can't parse, and would let match
        anything."""
        from moto.logs.utils import UnsupportedFilterPattern

        def matches(self: Any, message: str) -> bool:
            if self.term:
                raise NotStaged(f"the filter pattern {self.term!r} (use plain or quoted terms)")
            return True

        patch_moto(UnsupportedFilterPattern, "matches", matches, "self message")

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, because this engine has no background work."""
