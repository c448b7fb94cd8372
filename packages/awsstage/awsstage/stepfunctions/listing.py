"""Makes ListExecutions return executions in AWS's order, whereas moto sorts them by their start.

"Results are sorted by time, with the most recent execution first. Running executions are sorted by
their startDate or redriveDate, and other executions are sorted by their stopDate" (Step Functions
API Reference, "ListExecutions").
"""

from typing import Any

from awsstage.core.patching import patch_moto
from awsstage.stepfunctions.redrive import get_redrives

_DEFAULT_PAGE_SIZE = 100


def install() -> None:
    """Replace moto's handler."""
    from moto.core.responses import ActionResult
    from moto.stepfunctions.responses import StepFunctionResponse

    def list_executions(self: Any) -> Any:
        arn = self._get_param("stateMachineArn")
        status = self._get_param("statusFilter")
        executions = self.stepfunction_backend.describe_state_machine(arn).executions
        summaries = [_summarize(execution, arn) for execution in executions]
        matching = [summary for summary in summaries if status in (None, summary["status"])]
        matching.sort(key=_get_sort_time, reverse=True)
        # The token is a time. A position would move when an execution starts, and repeat an entry.
        if token := self._get_param("nextToken"):
            matching = [summary for summary in matching if _get_sort_time(summary) <= float(token)]
        size = self._get_param("maxResults") or _DEFAULT_PAGE_SIZE
        response: dict[str, Any] = {"executions": matching[:size]}
        if len(matching) > size:
            response["nextToken"] = str(_get_sort_time(matching[size]))
        return ActionResult(response)

    patch_moto(StepFunctionResponse, "list_executions", list_executions, "self")


def _summarize(execution: Any, machine_arn: str) -> dict[str, Any]:
    redrives = get_redrives(execution)
    summary = {
        "executionArn": execution.execution_arn,
        "stateMachineArn": machine_arn,
        "name": execution.name,
        "status": execution.status,
        "startDate": execution.start_date,
        "stopDate": execution.stop_date,
        "redriveCount": redrives.count,
        "redriveDate": redrives.date,
    }
    return {key: value for key, value in summary.items() if value is not None}


def _get_sort_time(summary: dict[str, Any]) -> float:
    date = summary.get("stopDate") or summary.get("redriveDate") or summary["startDate"]
    return float(date.timestamp())
