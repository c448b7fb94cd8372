"""Tests simulated Lambda functions: isolation, timeouts, errors, logs and asynchronous invocations.

``functions(SOURCE, "look")`` creates a function for each listed handler, and returns the functions'
names by handler. Upper-case keyword arguments become environment variables.
"""

import json
import os
import re
import threading
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.calls import CallLog
from awsstage.core.quotas import NEW_ACCOUNT
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.lambdas.engine import LambdaEngine
from awsstage.server import EmbeddedAws
from awsstage.testing.plugin import Functions
from awsstage.testing.resources import make_role
from awsstage.testing.service import until
from awsstage.testing.waiting import wait_for_event
from awsstage.vpc.network import NetworkEngine

SOURCE = """
import json, logging, os, sys, time

class Refused(Exception):
    pass

count = 0

def look(event, context):
    return {
        "event": event,
        "variables": dict(os.environ),
        "path": sys.path,
        "checkout": [name for name in sys.modules if name.startswith("awsstage")],
        "limit": context.memory_limit_in_mb,
        "name": context.function_name,
        "arn": context.invoked_function_arn,
        "request": context.aws_request_id,
        "left": context.get_remaining_time_in_millis(),
    }

def imports(event, context):
    found = {}
    for name in ("quorumshift", "tasks", "infra", "botocore"):
        try:
            found[name] = __import__(name).__file__
        except ImportError:
            found[name] = None
    return found

def libraries(event, context):
    names = ("flask", "click")
    before = [name for name in names if name in sys.modules]
    return {"before": before, "found": [__import__(name).__name__ for name in names]}

def tells(event, context):
    print("told " + json.dumps(event))

def refuse(event, context):
    raise Refused("node 2 is the leader")

def counts(event, context):
    global count
    count += 1
    return {"count": count, "pid": os.getpid()}

def overlaps(event, context):
    open(os.path.join(os.environ["MEETING"], context.aws_request_id), "w").close()
    while len(os.listdir(os.environ["MEETING"])) < 3:
        time.sleep(0.01)
    return os.getpid()

def hangs(event, context):
    print("about to hang")
    time.sleep(60)

def dies(event, context):
    print("about to die")
    sys.stdout.flush()
    os._exit(7)

def leaves(event, context):
    raise SystemExit("done")

def unspeakable(event, context):
    return {1, 2}

def writes(event, context):
    print(json.dumps({"evidence": event}))
    print("two", "words")
    logging.getLogger("x").warning("careful")
    sys.stderr.write("to stderr\\n")

def fails_twice(event, context):
    global count
    count += 1
    if count < 3:
        raise Refused(f"attempt {count}")
    print("third time")
"""


def invoke(world: World, name: str, event: Any = None) -> tuple[Any, str | None]:
    """Invoke a function, and return its payload and its ``FunctionError``, if any."""
    response = world.client("lambda").invoke(FunctionName=name, Payload=json.dumps(event or {}))
    return json.loads(response["Payload"].read()), response.get("FunctionError")


def test_a_function_gets_its_event_context_and_only_its_own_environment_variables(
    world: World, functions: Functions, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SECRET_OF_THE_DEVELOPER", "x")
    name = functions(SOURCE, "look", timeout=7, SERVICE="sample")["look"]
    seen, error = invoke(world, name, {"a": 1})
    assert error is None
    assert seen["event"] == {"a": 1}
    variables = seen["variables"]
    assert variables["SERVICE"] == "sample"
    assert variables["AWS_LAMBDA_FUNCTION_NAME"] == seen["name"] == name
    assert variables["AWS_ENDPOINT_URL"] == world.endpoint
    assert variables["AWS_ACCESS_KEY_ID"].startswith("ASIA")
    assert len(variables["AWS_ACCESS_KEY_ID"]) == 20
    allowed = ("AWS_", "_HANDLER", "LAMBDA_", "HOME", "LANG", "PATH", "SERVICE", "TZ")
    assert [key for key in variables if not key.startswith(allowed)] == []
    assert seen["limit"] == "128"  # Lambda's default memory size
    assert seen["arn"].endswith(f":function:{name}")
    began = time.monotonic()
    warm, _ = invoke(world, name)
    passed = 1000 * (time.monotonic() - began)
    assert 6999 - passed <= warm["left"] <= 7000  # it is rounded down


def test_a_function_cannot_import_from_the_source_checkout(
    world: World, functions: Functions
) -> None:
    names = functions(SOURCE, "look", "imports")
    seen, _ = invoke(world, names["look"])
    assert seen["checkout"] == []
    assert os.getcwd() not in seen["path"]
    found, _ = invoke(world, names["imports"])
    assert found.pop("botocore")  # the runtime's
    assert found == {"quorumshift": None, "tasks": None, "infra": None}


def test_third_party_libraries_are_importable_in_a_function_but_not_preloaded(
    world: World, functions: Functions
) -> None:
    """On AWS, these libraries would come from a layer."""
    found, _ = invoke(world, functions(SOURCE, "libraries")["libraries"])
    assert found == {"before": [], "found": ["flask", "click"]}


def test_errors_carry_class_message_and_trace(world: World, functions: Functions) -> None:
    answer, error = invoke(world, functions(SOURCE, "refuse")["refuse"])
    assert error == "Unhandled"
    assert answer["errorType"] == "Refused"
    assert answer["errorMessage"] == "node 2 is the leader"
    assert len(answer["stackTrace"]) == 1
    assert "in refuse" in answer["stackTrace"][0]


def test_a_warm_environment_is_reused_but_not_shared_between_functions(
    world: World, functions: Functions
) -> None:
    one, other = functions(SOURCE, "counts")["counts"], functions(SOURCE, "counts")["counts"]
    seen = [invoke(world, one)[0] for _ in range(3)]
    assert [answer["count"] for answer in seen] == [1, 2, 3]
    assert len({answer["pid"] for answer in seen}) == 1
    assert invoke(world, other)[0]["count"] == 1


def test_overlapping_invocations_get_environments_of_their_own(
    world: World, functions: Functions, tmp_path: Path
) -> None:
    """None of the three ends before all have begun."""
    name = functions(SOURCE, "overlaps", MEETING=str(tmp_path))["overlaps"]
    seen: list[int] = []
    threads = [
        threading.Thread(target=lambda: seen.append(invoke(world, name)[0])) for _ in range(3)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(set(seen)) == 3


def test_new_variables_mean_a_new_environment(world: World, functions: Functions) -> None:
    name = functions(SOURCE, "counts", A="1")["counts"]
    first, _ = invoke(world, name)
    world.client("lambda").update_function_configuration(
        FunctionName=name, Environment={"Variables": {"A": "2"}}
    )
    second, _ = invoke(world, name)
    assert (first["count"], second["count"]) == (1, 1)
    assert first["pid"] != second["pid"]


def test_a_function_that_exceeds_its_timeout_fails_and_logs_the_timeout(
    world: World, functions: Functions
) -> None:
    name = functions(SOURCE, "hangs", timeout=1)["hangs"]
    began = time.monotonic()
    answer, error = invoke(world, name)
    assert time.monotonic() - began >= 1
    assert error == "Unhandled"
    assert answer["errorType"] == "Sandbox.Timedout"
    assert answer["errorMessage"].endswith("Error: Task timed out after 1.00 seconds")
    lines = read_log_lines(world, name)
    assert "about to hang" in lines
    assert any(line.endswith("Task timed out after 1.00 seconds") for line in lines)


STARVES = """
import os, subprocess, sys, time

def starves(event, context):
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    busy = "import time\\nend = time.monotonic() + 60\\nwhile time.monotonic() < end: pass"
    rival = subprocess.Popen([sys.executable, "-c", busy])
    os.nice(19)
    while context.get_remaining_time_in_millis() > 0:
        pass
    used = time.thread_time()
    while time.thread_time() < used + 0.01:
        pass
    rival.kill()
    return "done"

def spins(event, context):
    while True:
        pass
"""


def test_time_spent_waiting_for_a_busy_cpu_does_not_count_towards_the_timeout(
    world: World, functions: Functions
) -> None:
    names = functions(STARVES, "starves", "spins", timeout=1)
    assert invoke(world, names["starves"])[0] == "done"
    assert invoke(world, names["spins"])[0]["errorType"] == "Sandbox.Timedout"


def test_a_function_whose_process_exits_fails_with_runtime_exit_error(
    world: World, functions: Functions
) -> None:
    names = functions(SOURCE, "dies", "leaves")
    for name in names.values():
        for _ in range(2):  # the dead environment must not be reused
            answer, error = invoke(world, name)
            assert error == "Unhandled"
            assert answer["errorType"] == "Runtime.ExitError"
    assert "about to die" in read_log_lines(world, names["dies"])


@pytest.mark.parametrize(
    ("handler", "kind", "said"),
    [
        ("absent", "Runtime.HandlerNotFound", "Handler 'absent' missing on module 'handlers'"),
        ("unspeakable", "Runtime.MarshalError", "Unable to marshal response: .*set"),
    ],
)
def test_a_missing_handler_or_unserializable_result_is_a_runtime_error(
    world: World, functions: Functions, handler: str, kind: str, said: str
) -> None:
    answer, error = invoke(world, functions(SOURCE, handler)[handler])
    assert error == "Unhandled"
    assert answer["errorType"] == kind
    assert re.match(said, answer["errorMessage"])


def test_an_error_while_importing_the_handler_is_returned_to_the_caller(
    world: World, functions: Functions
) -> None:
    answer, _ = invoke(world, functions("import no_such_module", "any")["any"])
    assert answer["errorType"] == "Runtime.ImportModuleError"
    assert "No module named 'no_such_module'" in answer["errorMessage"]
    answer, _ = invoke(world, functions("raise KeyError('settings')", "any")["any"])
    assert answer["errorType"] == "KeyError"
    assert "handlers.py" in answer["stackTrace"][0]


def read_log_lines(world: World, name: str) -> list[str]:
    response = world.client("logs").filter_log_events(logGroupName=f"/aws/lambda/{name}")
    return [event["message"] for event in response["events"]]


def test_function_output_reaches_cloudwatch_logs_in_lambda_format(
    world: World, functions: Functions
) -> None:
    name = functions(SOURCE, "writes")["writes"]
    invoke(world, name, {"term": 3})
    start, first, second, warning, stderr, end, report = read_log_lines(world, name)
    request = start.split()[2]
    assert start == f"START RequestId: {request} Version: $LATEST"
    assert json.loads(first) == {"evidence": {"term": 3}}
    assert second == "two words"
    assert warning.startswith("[WARNING]\t")
    assert warning.endswith(f"Z\t{request}\tcareful")
    assert stderr == "to stderr"
    assert end == f"END RequestId: {request}"
    assert f"REPORT RequestId: {request}\tDuration: " in report
    assert "\tMemory Size: 128 MB\tMax Memory Used: " in report
    found = world.client("logs").filter_log_events(
        logGroupName=f"/aws/lambda/{name}", filterPattern='"evidence"'
    )["events"]
    assert [event["message"] for event in found] == [first]


def test_asynchronous_invocations_are_tried_three_times(world: World, functions: Functions) -> None:
    """Lambda retries after one minute and after two more, which takes three real seconds here."""
    names = functions(SOURCE, "fails_twice", "refuse")
    client = world.client("lambda")
    client.put_function_event_invoke_config(FunctionName=names["refuse"], MaximumRetryAttempts=0)
    for name in names.values():
        answer = client.invoke(FunctionName=name, InvocationType="Event", Payload=b"{}")
        assert answer["StatusCode"] == 202
        assert answer["Payload"].read() == b""
    deadline = time.monotonic() + 20
    while "third time" not in _read_log_lines_if_any(world, names["fails_twice"]):
        assert time.monotonic() < deadline
        time.sleep(0.1)
    starts = [
        line for line in read_log_lines(world, names["fails_twice"]) if line.startswith("START")
    ]
    assert len(starts) == 3
    assert len(set(starts)) == 1  # one request, three attempts
    assert len([x for x in read_log_lines(world, names["refuse"]) if x.startswith("START")]) == 1
    said = [event for event in world.events.all("lambda") if event.data.get("gaveUp")]
    assert names["refuse"] in [event.data["function"] for event in said]


def test_a_failed_asynchronous_invocation_goes_to_the_on_failure_destination(
    world: World, functions: Functions
) -> None:
    names = functions(SOURCE, "refuse", "tells")
    client = world.client("lambda")
    watcher = client.get_function_configuration(FunctionName=names["tells"])["FunctionArn"]
    client.put_function_event_invoke_config(
        FunctionName=names["refuse"],
        MaximumRetryAttempts=0,
        DestinationConfig={"OnFailure": {"Destination": watcher}},
    )
    event = {"DeploymentId": "d-1"}
    client.invoke(FunctionName=names["refuse"], InvocationType="Event", Payload=json.dumps(event))
    deadline = time.monotonic() + 20
    while not (told := [x for x in _read_log_lines_if_any(world, names["tells"]) if "told" in x]):
        assert time.monotonic() < deadline
        time.sleep(0.1)
    record = json.loads(told[0].partition("told ")[2])
    assert record["requestPayload"] == event
    assert record["responsePayload"]["errorType"] == "Refused"
    assert record["requestContext"]["functionArn"].endswith(f"{names['refuse']}:$LATEST")
    assert record["requestContext"]["approximateInvokeCount"] == 1


def test_on_failure_delivery_uses_the_role_of_the_failed_function(
    aws: EmbeddedAws, world: World, functions: Functions
) -> None:
    """Delivery fails if the role doesn't allow it. Otherwise it's recorded as the function's
    call."""
    names, client = functions(SOURCE, "refuse", "tells"), world.client("lambda")
    watcher = client.get_function_configuration(FunctionName=names["tells"])["FunctionArn"]
    client.put_function_event_invoke_config(
        FunctionName=names["refuse"],
        MaximumRetryAttempts=0,
        DestinationConfig={"OnFailure": {"Destination": watcher}},
    )

    def fail(action: str) -> None:
        client.update_function_configuration(
            FunctionName=names["refuse"], Role=make_role(world, action)
        )
        client.invoke(FunctionName=names["refuse"], InvocationType="Event", Payload=b"{}")

    fail("sqs:SendMessage")
    refused = f"{names['refuse']} is not authorized to perform: lambda:InvokeFunction"
    wait_for_event(world, "error", lambda event: refused in event.text)
    fail("lambda:InvokeFunction")
    wait_for_event(world, "lambda", lambda event: event.data.get("function") == names["tells"])
    mine = [call.action for call in aws.calls.all() if call.caller == names["refuse"]]
    assert mine == ["lambda:InvokeFunction"]


def test_on_failure_delivery_to_a_missing_queue_is_logged_as_failed(
    world: World, functions: Functions
) -> None:
    name, client = functions(SOURCE, "refuse")["refuse"], world.client("lambda")
    client.put_function_event_invoke_config(
        FunctionName=name,
        MaximumRetryAttempts=0,
        DestinationConfig={"OnFailure": {"Destination": "arn:aws:sqs:us-east-1:123456789012:gone"}},
    )
    client.invoke(FunctionName=name, InvocationType="Event", Payload=b"{}")
    wait_for_event(world, "lambda", lambda event: f"{name}: failed to deliver" in event.text)


def _read_log_lines_if_any(world: World, name: str) -> list[str]:
    groups = world.client("logs").describe_log_groups(logGroupNamePrefix=f"/aws/lambda/{name}")
    return read_log_lines(world, name) if groups["logGroups"] else []


def test_an_invocation_appears_in_the_simulator_event_log(
    world: World, functions: Functions
) -> None:
    name = functions(SOURCE, "refuse")["refuse"]
    invoke(world, name)
    events = [e for e in world.events.all("lambda") if e.data.get("function") == name]
    assert [e.data["error"] for e in events] == ["Refused"]
    assert events[0].data["ms"] >= 0
    assert events[0].text.startswith(name)


def test_the_log_tail_is_returned_only_on_request(world: World, functions: Functions) -> None:
    name = functions(SOURCE, "writes")["writes"]
    client = world.client("lambda")
    asked = client.invoke(FunctionName=name, LogType="Tail")
    assert "LogResult" in asked
    assert "LogResult" not in client.invoke(FunctionName=name)


def test_a_stopped_lambda_engine_fails_invocations_without_starting_an_environment(
    world: World, functions: Functions, tmp_path: Path
) -> None:
    from moto.awslambda.models import lambda_backends

    made = functions(SOURCE, "counts")["counts"]
    engine = LambdaEngine(
        World(block=world.block, speed=60, directory=tmp_path), CallLog(), NetworkEngine()
    )
    engine.folder.mkdir()
    engine.stop()
    outcome = engine.invoke(lambda_backends[ACCOUNT][REGION].get_function(made), {})
    assert outcome.failed
    assert "has shut down" in outcome.payload
    assert list(engine.folder.iterdir()) == []


def test_a_new_account_can_turn_a_function_off_but_cannot_reserve_concurrency(
    world: World, functions: Functions, monkeypatch: pytest.MonkeyPatch
) -> None:
    name, client = functions(SOURCE, "overlaps")["overlaps"], world.client("lambda")
    for function in client.list_functions()["Functions"]:  # those of other tests
        client.delete_function_concurrency(FunctionName=function["FunctionName"])
    monkeypatch.setattr(world, "quotas", NEW_ACCOUNT)
    with pytest.raises(ClientError, match=r"below its minimum value of \[10\]"):
        client.put_function_concurrency(FunctionName=name, ReservedConcurrentExecutions=1)
    client.put_function_concurrency(FunctionName=name, ReservedConcurrentExecutions=0)


@pytest.mark.parametrize("limit", ["reservation", "quota"])
def test_a_concurrency_limit_throttles_calls_and_delays_events(
    world: World, functions: Functions, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, limit: str
) -> None:
    name = functions(SOURCE, "overlaps", MEETING=str(tmp_path))["overlaps"]
    client = world.client("lambda")
    if limit == "reservation":
        client.put_function_concurrency(FunctionName=name, ReservedConcurrentExecutions=1)
    else:
        unreserved = client.get_account_settings()["AccountLimit"]["UnreservedConcurrentExecutions"]
        quota = world.quotas.concurrent_executions - unreserved + 1
        monkeypatch.setattr(world, "quotas", replace(world.quotas, concurrent_executions=quota))
    for _ in range(2):
        client.invoke(FunctionName=name, InvocationType="Event")
    until(lambda: os.listdir(tmp_path))
    with pytest.raises(ClientError, match="TooManyRequestsException"):
        invoke(world, name)
    assert len(os.listdir(tmp_path)) == 1
    for other in "ab":  # lets the first one end
        (tmp_path / other).touch()
    until(lambda: len(os.listdir(tmp_path)) == 4)  # a, b and one file from each event


def test_embedded_metric_format_logs_become_cloudwatch_metrics(
    world: World, functions: Functions
) -> None:
    name = functions("def say(event, context): print(event)", "say")["say"]
    metrics = [{"Namespace": name, "Dimensions": [["Of"]], "Metrics": [{"Name": "Gaps"}]}]
    now = time.time()
    line = {"_aws": {"Timestamp": round(now * 1000), "CloudWatchMetrics": metrics}, "Of": "orders"}
    for more in ({"Gaps": 0}, {"Gaps": [1, 2]}, {"Gaps": "many"}, {}):
        assert invoke(world, name, json.dumps(line | more)) == (None, None)
    (point,) = world.client("cloudwatch").get_metric_statistics(
        Namespace=name,
        MetricName="Gaps",
        Dimensions=[{"Name": "Of", "Value": "orders"}],
        StartTime=now - 60,
        EndTime=now + 60,
        Period=120,
        Statistics=["Sum", "SampleCount"],
    )["Datapoints"]
    assert (point["Sum"], point["SampleCount"]) == (3, 3)  # only 0, 1 and 2 are valid values


def test_dataclasses_that_share_cached_methods_keep_their_own_defaults(
    aws: EmbeddedAws, functions: Functions
) -> None:
    source = """
import dataclasses, os

@dataclasses.dataclass(frozen=True)
class Node:
    cached_zone: str = os.environ["ZONE"]

def describe(event, context):
    return repr(Node())
"""
    cache_files = []
    for zone in ("a", "b"):
        name = functions(source, "describe", ZONE=zone)["describe"]
        assert invoke(aws.world, name) == (f"Node(cached_zone='{zone}')", None)
        files = aws.lambdas.folder.glob("code-dataclasses/*")
        cache_files.append({f.stat().st_ino for f in files if b"cached_zone" in f.read_bytes()})
    assert cache_files[0]
    assert cache_files[1] == cache_files[0]  # the second function reused the first one's cache


def test_compiled_code_is_reused_only_for_a_file_with_the_same_content(
    aws: EmbeddedAws, functions: Functions
) -> None:
    source = "def where(event, context): return [{}, where.__code__.co_filename == __file__]"
    for version in (1, 2, 1):
        name = functions(source.format(version), "where")["where"]
        assert invoke(aws.world, name) == ([version, True], None)
