"""Invokes a team's check functions, and reads the metrics that its checks compare."""

import json
import math
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift.adapters.aws.client import aws_error_code, paginate, parse_function_error
from quorumshift.domain.deployment.analysis import Metric, Series
from quorumshift.domain.deployment.checks import Answer, parse_function_response, shorten_reason
from quorumshift.domain.errors import Transient

_NOT_READY = (
    "TooManyRequestsException",
    "CodeArtifactUserPendingException",
    "ENINotReadyException",
    "ResourceConflictException",
    "ResourceNotReadyException",
)
"""Invoke's errors for a function that is throttled, or inactive after a long idle period."""
_SUCCESS_STATUSES = ("Complete", "PartialData")
"""With ``PartialData`` the rest is on the next page (API reference, MetricDataResult)."""


class LambdaCheckFunctions:
    """Implements ``ports.CheckFunctions`` with AWS Lambda."""

    def __init__(self, client: Callable[[int], Any]) -> None:
        """``client``: builds a Lambda client with the given read timeout and no retries."""
        self._client = client

    def ask(self, function: str, event: Mapping[str, Any], seconds: float) -> Answer:
        """Invoke a check function, and return its result or why there is none.

        ``ok=None`` means no result. ``never_started`` tells the caller that a retry is safe.
        """
        try:
            response = self._client(math.ceil(seconds)).invoke(
                FunctionName=function, Payload=json.dumps(event).encode()
            )
            text = response["Payload"].read().decode(errors="replace")
        except (BotoCoreError, ClientError, Transient) as problem:
            # Our client wraps throttling in Transient, so look at the original error.
            cause = problem.__cause__ or problem
            not_ready = isinstance(cause, ClientError) and aws_error_code(cause) in _NOT_READY
            refused = not_ready or isinstance(problem, ClientError)  # server errors are Transient
            reason = shorten_reason(f"could not invoke {function}: {problem}")
            return Answer(
                ok=None, reason=reason, never_started=not_ready, may_be_running=not refused
            )
        if response.get("FunctionError"):
            return Answer(
                ok=None,
                reason=shorten_reason(
                    f"{function} failed: "
                    f"{': '.join(parse_function_error(_parse_json_or_text(text)))}"
                ),
            )
        return parse_function_response(text)


def _parse_json_or_text(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return text


class CloudWatchMetrics:
    """Implements ``ports.MetricReader``."""

    def __init__(self, cloudwatch: Any) -> None:
        self._cloudwatch = cloudwatch

    def read(self, metrics: Mapping[str, Metric], since: float, until: float) -> Series:
        """Read each metric's per-minute values between two epoch times. Raises ``Transient``."""
        names = {f"m{number}": name for number, name in enumerate(metrics)}
        series: dict[str, dict[float, float]] = {name: {} for name in metrics}
        for result in paginate(
            self._cloudwatch.get_metric_data,
            "MetricDataResults",
            "NextToken",
            MetricDataQueries=[_build_query(id_, metrics[name]) for id_, name in names.items()],
            StartTime=datetime.fromtimestamp(since, UTC),
            EndTime=datetime.fromtimestamp(until, UTC),
        ):
            name = names[result["Id"]]
            status = result.get("StatusCode")
            if status not in _SUCCESS_STATUSES:  # FILL would make unread data look like no errors
                raise Transient(f"CloudWatch could not read {name}: {status}")
            times = (time.timestamp() for time in result.get("Timestamps", ()))
            series[name].update(zip(times, result.get("Values", ()), strict=True))
        return series


def _build_query(id_: str, metric: Metric) -> dict[str, Any]:
    identity = {
        "Namespace": metric.namespace,
        "MetricName": metric.name,
        "Dimensions": [{"Name": name, "Value": value} for name, value in metric.dimensions.items()],
    }
    return {"Id": id_, "MetricStat": {"Metric": identity, "Period": 60, "Stat": metric.statistic}}
