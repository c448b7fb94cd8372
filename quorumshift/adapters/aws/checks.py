"""Invokes a team's check functions, and reads the metrics that its checks compare."""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.adapters.aws.functions import error
from quorumshift.domain.deployment.analysis import Metric, Series
from quorumshift.domain.deployment.checks import Answer, read_answer, shortened
from quorumshift.domain.errors import Transient

_NOT_READY = (
    "TooManyRequestsException",
    "CodeArtifactUserPendingException",
    "ENINotReadyException",
    "ResourceConflictException",
    "ResourceNotReadyException",
)
"""Invoke's errors for a function that is throttled, or inactive after a long idle period."""
_READ = ("Complete", "PartialData")
"""With ``PartialData`` the rest is on the next page (API reference, MetricDataResult)."""


class LambdaCheckFunctions:
    """Implements ``ports.CheckFunctions`` with AWS Lambda."""

    def __init__(self, client: Callable[[int], Any]) -> None:
        """``client``: builds a Lambda client with the given read timeout and no retries."""
        self._client = client

    def ask(self, function: str, event: Mapping[str, Any], seconds: float) -> Answer:
        """Invoke a check function, and return its result or why there is none."""
        try:
            answer = self._client(math.ceil(seconds)).invoke(
                FunctionName=function, Payload=json.dumps(event).encode()
            )
            text = answer["Payload"].read().decode(errors="replace")
        except (BotoCoreError, ClientError, Transient) as problem:
            cause = problem.__cause__ or problem
            rejected = isinstance(cause, ClientError) and aws_error_code(cause) in _NOT_READY
            refused = rejected or isinstance(problem, ClientError)  # server errors are Transient
            reason = shortened(f"could not invoke {function}: {problem}")
            return Answer(None, reason, never_started=rejected, may_be_running=not refused)
        if answer.get("FunctionError"):
            return Answer(None, shortened(f"{function} failed: {': '.join(error(_json(text)))}"))
        return read_answer(text)


def _json(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return text


class CloudWatchMetrics:
    """Implements ``ports.MetricReader``."""

    def __init__(self, cloudwatch: Any) -> None:
        self._cloudwatch = cloudwatch

    def read(self, metrics: Mapping[str, Metric], since: float, until: float) -> Series:
        """See ``ports.MetricReader``."""
        names = {f"m{number}": name for number, name in enumerate(metrics)}
        found: dict[str, dict[float, float]] = {name: {} for name in metrics}
        for result in paginate(
            self._cloudwatch.get_metric_data,
            "MetricDataResults",
            "NextToken",
            MetricDataQueries=[_query(id_, metrics[name]) for id_, name in names.items()],
            StartTime=datetime.fromtimestamp(since, UTC),
            EndTime=datetime.fromtimestamp(until, UTC),
        ):
            name, status = names[result["Id"]], result.get("StatusCode")
            if status not in _READ:  # FILL would take errors that were not read for none
                raise Transient(f"CloudWatch could not read {name}: {status}")
            times = (at.timestamp() for at in result.get("Timestamps", ()))
            found[name].update(zip(times, result.get("Values", ()), strict=True))
        return found


def _query(id_: str, metric: Metric) -> dict[str, Any]:
    which = {
        "Namespace": metric.namespace,
        "MetricName": metric.name,
        "Dimensions": [{"Name": name, "Value": value} for name, value in metric.dimensions.items()],
    }
    return {"Id": id_, "MetricStat": {"Metric": which, "Period": 60, "Stat": metric.statistic}}
