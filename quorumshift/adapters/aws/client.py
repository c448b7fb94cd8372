"""Wraps the AWS clients: each is created on first use, and raises ``Transient`` for a retry.

That includes a response that is not from AWS. botocore reads a page of HTML with status 200 as an
empty response (JSON services), or raises a ``KeyError`` or ``ResponseParserError`` (query
services). If the caller reads nothing from the response, nobody notices (``botocore/parsers.py``,
``_parse_body_as_json`` and ``_find_result_wrapped_shape``). So the body is checked first.
"""

import json
import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import botocore.exceptions
import botocore.parsers

from quorumshift.adapters.aws import newer_fields
from quorumshift.adapters.aws.keepalive import enable_keepalive
from quorumshift.domain.errors import Transient

if TYPE_CHECKING:
    from types_boto3_ecs import ECSClient
    from types_boto3_elbv2 import ElasticLoadBalancingv2Client

    from quorumshift.adapters.aws.call_limits import CallLimits

# The stubs are installed only for development. These aliases are never evaluated at run time.
type EcsClient = ECSClient
type ElbClient = ElasticLoadBalancingv2Client

_MAX_QUOTED_CHARACTERS = 80
_HTML = re.compile(rb"\s*<(!doctype\s+html|html)\b", re.IGNORECASE)
_XML_ROOT = re.compile(rb"\s*(?:<\?xml[^>]*\?>\s*)?<(?:\w+:)?(\w+)")
_TRANSIENT_CODES = frozenset(
    {
        "InternalError",
        "InternalFailure",
        "InternalServerError",
        "ProvisionedThroughputExceededException",
        "RequestLimitExceeded",
        "RequestThrottled",
        "ServerException",
        "ServiceUnavailable",
        "ServiceUnavailableException",
        "Throttling",
        "ThrottlingException",
        "ThrottledException",
        "TooManyRequestsException",
    }
)
NON_RETRYABLE_OPERATIONS = frozenset({"CreateDeployment", "RegisterTaskDefinition"})
"""Operations that the SDK does not repeat after a lost reply, because AWS would do them twice, or
refuse the second one. Our own next try first searches for what the earlier one did."""
# ``{"way":`` begins the payload that makes the ``Recover`` function recover a lost quorum.
_NON_RETRYABLE_MARKERS = {"UpdateService": b"forceNewDeployment", "Invoke": b'{"way":'}
"""Operations that aren't retried if the request body contains these bytes. A second deployment
would stop the first. A second ``Recover`` would run alongside the first, and report that nothing
was done."""
_ACCESS_DENIED_CODES = frozenset(
    {
        *("AccessDenied", "AccessDeniedException", "AuthorizationError", "Forbidden"),
        *("NotAuthorized", "UnauthorizedOperation", "AuthorizationErrorException"),
    }
)
_IAM_ACTIONS = {
    "lambda:Invoke": "lambda:InvokeFunction",
    "s3:GetPublicAccessBlock": "s3:GetBucketPublicAccessBlock",
}
"""Operations whose action has another name."""
_ACTION_KEY = "quorumshift.action"
_REGION_KEY = "quorumshift.region"
SERVICE_CONTROL_POLICY = "service control policy"
"""AWS ends a denial with "with an explicit deny in a service control policy" or "because no service
control policy allows the action" (IAM User Guide, "Troubleshoot access denied error messages")."""
_NAMED_ACTION = re.compile(r"not authorized to perform: ([a-z0-9-]+:[A-Za-z*]+)")
ORGANIZATION_ADVICE = (
    "use a region that your AWS organization allows, or ask its administrator to change that "
    "policy. IAM permissions can't override it"
)
_START_TIME_KEY = "quorumshift.began"
_MAX_PAGES = 1000


class AwsResponse(dict[str, Any]):
    """AWS's response. Reading a key that it does not have raises ``Transient``, as if AWS had not
    answered."""

    def __init__(self, operation: str, members: Mapping[str, Any]) -> None:
        super().__init__(members)
        self._operation = operation

    def __missing__(self, key: str) -> Any:
        raise Transient(f"the AWS response to {self._operation} is missing {key}; try again")


def reject_non_aws_response(
    operation_model: Any, response_dict: Mapping[str, Any], **_: Any
) -> None:
    """A handler for botocore's event ``before-parse``. Raises ``Transient`` if the response cannot
    be from AWS.

    A response with status 500 or above is left to botocore, which tries again.
    """
    status = int(response_dict["status_code"])
    body = response_dict["body"]
    content_type = str(response_dict["headers"].get("content-type") or "")
    if status >= 500:
        return
    if not isinstance(body, bytes):  # a stream that the caller reads
        is_plausible = not content_type.startswith("text/html")
    elif status >= 300:
        is_plausible = not _HTML.match(body)
    else:
        is_plausible = _matches_protocol(operation_model, body)
    if not is_plausible:
        excerpt = f": {_quote(body)}" if isinstance(body, bytes) else ""
        raise Transient(
            f"the response to {operation_model.name} did not come from AWS (HTTP {status}, "
            f"{content_type or 'no content type'}{excerpt}). Check your proxy and endpoint "
            "settings, then try again"
        )


def _matches_protocol(operation: Any, body: bytes) -> bool:
    """Whether a successful response's body has the format that the service uses."""
    protocol = operation.service_model.resolved_protocol
    if protocol in ("query", "ec2"):
        root = _XML_ROOT.match(body)
        return root is not None and root[1].decode() == f"{operation.name}Response"
    if protocol not in ("json", "rest-json"):
        return not _HTML.match(body)
    if not body:
        return not _expects_body(operation.output_shape)
    try:
        return isinstance(json.loads(body), dict)
    except ValueError:
        return False


def _expects_body(shape: Any) -> bool:
    """Whether a botocore output shape has a field in the body, rather than in a header or the
    status."""
    members = shape.members.values() if shape else ()
    return any("location" not in member.serialization for member in members)


def _quote(body: bytes) -> str:
    text = " ".join(body.decode("utf-8", "replace").split())
    return repr(text[:_MAX_QUOTED_CHARACTERS]) if text else "nothing"


class Client(Any):
    """A botocore client that is built when its first operation is called.

    After botocore's own retries, an operation raises ``Transient`` for a failure that another try
    may cure: throttling, server errors, broken connections, and responses that are not AWS's.
    Everything else passes through unchanged.

    It extends ``Any`` so that it can be passed as any service's typed client.
    """

    def __init__(
        self,
        make: Callable[[], Any],
        limits: CallLimits | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """``make`` builds the botocore client. ``limits`` apply to each call, as measured by
        ``clock`` in seconds."""
        self._make = make
        self._limits = limits
        self._clock = clock
        self._made: Any = None

    def __getattr__(self, name: str) -> Any:
        if self._made is None:
            sdk_client = self._make()
            enable_keepalive(sdk_client)
            self._register_handlers(
                sdk_client.meta.events, sdk_client.meta.service_model.service_id.hyphenize()
            )
            self._made = sdk_client
        attribute = getattr(self._made, name)
        return _wrap_operation(name, attribute) if callable(attribute) else attribute

    def _register_handlers(self, events: Any, service: str) -> None:
        """Register for botocore's events around a call (``botocore/endpoint.py``)."""
        newer_fields.register_raw_json_handlers(events)
        events.register(f"before-call.{service}", self._record_start_time)
        events.register(f"before-parse.{service}", reject_non_aws_response)
        events.register(f"after-call.{service}", _add_iam_action)
        events.register_first(f"needs-retry.{service}", self._decide_retry)

    def _record_start_time(self, context: dict[str, Any], **_: Any) -> None:
        context[_START_TIME_KEY] = self._clock()

    def _decide_retry(
        self, response: Any, operation: Any, attempts: int, request_dict: dict[str, Any], **_: Any
    ) -> bool | None:
        """Return ``False`` to forbid a retry, or ``None`` to let botocore decide.

        A retry is forbidden if time is short, or if AWS may have performed an operation that must
        not be repeated.
        """
        # ``response`` is (HTTP response, parsed body), or None if AWS didn't respond.
        refused = response is not None and response[0].status_code < 500
        if _is_unsafe_to_repeat(operation, request_dict) and not refused:
            return False
        waited = self._clock() - request_dict["context"][_START_TIME_KEY]
        if self._limits is not None and not self._limits.allows(attempts, waited):
            return False
        return None


def _add_iam_action(
    parsed: dict[str, Any], model: Any, context: Mapping[str, Any] | None = None, **_: Any
) -> None:
    """Add the IAM action and the region to an error response, because AWS omits the service and
    sometimes the action. For a denial, add them to the message too, which callers quote."""
    if "Error" in parsed:
        service = model.service_model.signing_name
        action = f"{service}:{model.name}"
        # CloudWatch signs requests as "monitoring", but its IAM prefix is "cloudwatch".
        parsed[_ACTION_KEY] = _IAM_ACTIONS.get(action, action).replace("monitoring:", "cloudwatch:")
        error = parsed["Error"]
        message = error.get("Message") or ""
        if error.get("Code") in _ACCESS_DENIED_CODES and not _NAMED_ACTION.search(message):
            error["Message"] = f"{message} ({parsed[_ACTION_KEY]} was denied)".strip()
        region = (context or {}).get("client_region") or ""
        if region and not region.endswith("-global"):  # IAM has no region
            parsed[_REGION_KEY] = region
            if SERVICE_CONTROL_POLICY in message:
                error["Message"] += f" (region {region})"


def find_denied_action(error: botocore.exceptions.ClientError) -> str:
    """Return the IAM action that was denied, or an empty string for any other error."""
    if aws_error_code(error) not in _ACCESS_DENIED_CODES:
        return ""
    match = _NAMED_ACTION.search(aws_error_message(error))
    return match[1] if match else str(error.response.get(_ACTION_KEY, error.operation_name))


def describe_organization_denial(error: BaseException | None) -> str:
    """Say which call a service control policy denied, if that caused ``error``. Otherwise, return
    an empty string. No IAM permission overrides such a policy, so it needs different advice."""
    while error is not None and not isinstance(error, botocore.exceptions.ClientError):
        error = error.__cause__
    if error is None or SERVICE_CONTROL_POLICY not in aws_error_message(error):
        return ""
    action = find_denied_action(error) or error.operation_name
    region = error.response.get(_REGION_KEY)
    return f"a {SERVICE_CONTROL_POLICY} denies {action}{f' in {region}' if region else ''}"


def explain_organization_denial(error: BaseException | None) -> str:
    """Like :func:`describe_organization_denial`, but with advice."""
    denial = describe_organization_denial(error)
    return f"{denial}; {ORGANIZATION_ADVICE}" if denial else ""


def _is_unsafe_to_repeat(operation: Any, request: dict[str, Any]) -> bool:
    marker = _NON_RETRYABLE_MARKERS.get(operation.name)
    return operation.name in NON_RETRYABLE_OPERATIONS or (
        marker is not None and marker in (request["body"] or b"")
    )


def _wrap_operation(name: str, operation: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap an operation so that it raises ``Transient`` for failures that a retry may fix."""

    def call(**arguments: Any) -> Any:
        try:
            response = operation(**arguments)
        except botocore.exceptions.ClientError as error:
            if aws_error_code(error) in _TRANSIENT_CODES or _get_http_status(error) >= 500:
                raise Transient(f"AWS could not complete {name}: {error}; try again") from error
            raise
        except (
            botocore.exceptions.HTTPClientError,
            botocore.exceptions.ConnectionError,
        ) as error:
            raise Transient(f"AWS did not respond to {name}: {error}; try again") from error
        # KeyError: the response of a query service without its wrapper
        except (botocore.parsers.ResponseParserError, KeyError) as error:
            raise Transient(
                f"cannot parse the AWS response to {name} ({type(error).__name__}); try again"
            ) from error
        return AwsResponse(name, response) if isinstance(response, dict) else response

    return call


def aws_error_code(error: botocore.exceptions.ClientError) -> str:
    """AWS's code for the error."""
    return str(error.response.get("Error", {}).get("Code", ""))


def aws_error_message(error: botocore.exceptions.ClientError) -> str:
    """AWS's message for the error."""
    return str(error.response.get("Error", {}).get("Message") or error)


def paginate(
    operation: Callable[..., Any],
    key: str,
    token: str = "nextToken",
    sent_as: str = "",
    optional: bool = False,
    **arguments: Any,
) -> Iterator[Any]:
    """Yield all items of a paginated operation.

    ``key``: the list in each answer.
    ``token``: the field that names the next page.
    ``sent_as``: the parameter for that token, if its name differs.
    ``optional``: a page without items may lack ``key`` (the model's list has a least length of 1).

    An empty page is not always the last one; only an answer without a token is. Raises
    ``Transient`` if that answer never comes.
    """
    for _ in range(_MAX_PAGES):
        page = operation(**arguments)
        yield from page.get(key, ()) if optional else page[key]
        if not page.get(token):
            return
        arguments[sent_as or token] = page[token]
    raise Transient(f"AWS returned more than {_MAX_PAGES} pages of {key}; try again")


def _get_http_status(error: botocore.exceptions.ClientError) -> int:
    return int(error.response.get("ResponseMetadata", {}).get("HTTPStatusCode") or 0)


def chunks(items: Sequence[str], size: int) -> Iterator[list[str]]:
    """Split ``items`` into lists of at most ``size``."""
    for start in range(0, len(items), size):
        yield list(items[start : start + size])


def parse_function_error(response: Any) -> tuple[str, str]:
    """Return the name and the text of the error in a function's response, without the traceback."""
    fields = response if isinstance(response, dict) else {}
    return fields.get("errorType") or "unknown error", fields.get("errorMessage") or str(response)
