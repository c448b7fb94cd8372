"""Tests that the adapters cope with the order and the eventual consistency of Step Functions."""

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions
from quorumshift.adapters.aws.stepfunctions.history import order_by_start
from quorumshift.adapters.aws.stepfunctions.sequence import StepFunctionsSequence
from quorumshift.domain.errors import ObservationFailed
from tests.adapters.aws.api import Api, make_client_error

MACHINE = "arn:aws:states:us-east-1:123456789012:stateMachine:sample-deploy"


def summarize(name, started, duration=None):
    """Return an entry of ListExecutions. An execution without a duration is still running."""
    summary = {
        "executionArn": f"{MACHINE.replace('stateMachine', 'execution')}:{name}",
        "stateMachineArn": MACHINE,
        "name": name,
        "status": "RUNNING" if duration is None else "SUCCEEDED",
        "startDate": datetime.fromtimestamp(started, UTC),
    }
    if duration is not None:
        summary["stopDate"] = datetime.fromtimestamp(started + duration, UTC)
    return summary


@given(
    times=st.lists(st.tuples(st.integers(0, 30), st.none() | st.integers(0, 30)), max_size=8),
    are_running_first=st.booleans(),  # AWS doesn't say where running executions go
)
def test_order_by_start_agrees_with_sorting_the_whole_list(times, are_running_first):
    listing = [summarize("any", started, duration) for started, duration in times]
    listing.sort(
        key=lambda one: (
            are_running_first and "stopDate" not in one,
            one.get("stopDate", one["startDate"]),
        ),
        reverse=True,
    )
    assert list(order_by_start(listing)) == sorted(
        listing, key=lambda one: one["startDate"], reverse=True
    )


def test_the_last_execution_is_the_one_that_started_last_even_on_a_later_page():
    pages = {
        "": {"executions": [summarize("watch", 100, 1800)], "nextToken": "2"},
        "2": {
            "executions": [summarize("repair", 200, 60), summarize("old", 0, 50)],
            "nextToken": "3",
        },
    }
    api = Api("stepfunctions", list_executions=lambda nextToken="", **_: pages[nextToken])
    assert StepFunctionsSequence(api, MACHINE).last().name == "repair"
    assert len(api.calls) == 2  # nothing on the third page can have started later


def start_with_stale_reads(stale_reads, monkeypatch):
    monkeypatch.setattr("time.sleep", lambda _: None)
    execution = summarize("fix", 0)
    missing = make_client_error("ExecutionDoesNotExist")
    answers = iter([missing] * (1 + stale_reads) + [execution])  # the first read precedes the start
    api = Api(
        "stepfunctions",
        start_execution={key: execution[key] for key in ("executionArn", "startDate")},
        describe_execution=lambda **_: next(answers),
    )
    return StepFunctionsExecutions(api, MACHINE).start("fix", {})


def test_start_waits_until_step_functions_shows_the_new_execution(monkeypatch):
    execution, is_new = start_with_stale_reads(3, monkeypatch)
    assert (execution.name, execution.running, is_new) == ("fix", True, True)


def test_start_reports_that_an_execution_that_stays_invisible_has_started(monkeypatch):
    with pytest.raises(ObservationFailed, match=r"has started.*`quorumshift watch fix`"):
        start_with_stale_reads(100, monkeypatch)
