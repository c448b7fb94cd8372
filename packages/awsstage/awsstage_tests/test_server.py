"""Tests the simulator's HTTP server: startup, concurrent requests, the call log and shutdown."""

import http.client
import json
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from awsstage.core.block import Block
from awsstage.core.calls import CallLog, iam_action, identify_operation, parse_signature
from awsstage.core.patching import MotoChanged, check_signature
from awsstage.core.world import AWS_PORT, World
from awsstage.server import EmbeddedAws, _server
from awsstage.testing.plugin import Functions


def test_starting_on_a_port_in_use_reports_the_address(aws: EmbeddedAws, world: World) -> None:
    second = EmbeddedAws(world)
    with pytest.raises(RuntimeError, match=rf"{world.block.aws}:{AWS_PORT}.*in use"):
        second.start()


def test_concurrent_calls_do_not_race_on_moto_state(world: World) -> None:
    """moto iterates over its target groups while another call adds one."""
    balancing, names = world.client("elbv2"), [f"at-once-{number}" for number in range(120)]

    def make(name: str) -> str:
        made = balancing.create_target_group(Name=name, TargetType="lambda")
        balancing.describe_target_groups(Names=[name])
        return str(made["TargetGroups"][0]["TargetGroupArn"])

    usual = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        with ThreadPoolExecutor(16) as callers:
            arns = list(callers.map(make, names))
            list(callers.map(lambda arn: balancing.delete_target_group(TargetGroupArn=arn), arns))
    finally:
        sys.setswitchinterval(usual)
    left = balancing.describe_target_groups()["TargetGroups"]
    assert not {one["TargetGroupName"] for one in left} & set(names)


def test_http_connections_are_kept_alive(world: World) -> None:
    connection = http.client.HTTPConnection(world.block.aws, AWS_PORT, timeout=5)
    headers = {
        "Authorization": "AWS4-HMAC-SHA256 Credential=x/20260101/us-east-1/ecs/aws4_request, ",
        "Content-Type": "application/x-amz-json-1.1",
        "X-Amz-Target": "AmazonEC2ContainerServiceV20141113.ListClusters",
    }
    local = set()
    for _ in range(3):
        connection.request("POST", "/", b"{}", headers)
        local.add(connection.sock.getsockname() if connection.sock else None)
        answer = connection.getresponse()
        assert answer.status == 200
        assert "clusterArns" in json.loads(answer.read())
    assert len(local) == 1
    connection.close()


def test_concurrent_callers_all_get_responses(world: World) -> None:
    answers: list[int] = []

    def ask() -> None:
        for _ in range(10):
            answers.append(len(world.client("sqs").list_queues().get("QueueUrls", [])))

    threads = [threading.Thread(target=ask) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(10)
    assert len(answers) == 80


def test_a_large_s3_object_can_be_uploaded_and_downloaded(world: World) -> None:
    s3, body = world.client("s3"), b"x" * 3_000_000
    s3.create_bucket(Bucket="large-bodies")
    s3.put_object(Bucket="large-bodies", Key="a key/with + signs", Body=body)
    assert s3.get_object(Bucket="large-bodies", Key="a key/with + signs")["Body"].read() == body
    assert s3.head_object(Bucket="large-bodies", Key="a key/with + signs")["ContentLength"] == len(
        body
    )


def test_the_call_log_records_the_api_calls_of_a_lambda_function(
    aws: EmbeddedAws, world: World, functions: Functions
) -> None:
    source = """
import botocore.session

def ask(event, context):
    session = botocore.session.get_session()
    session.create_client("ecs").list_clusters()
    client = session.create_client("secretsmanager")
    try:
        client.get_secret_value(SecretId="no-such-secret")
    except client.exceptions.ResourceNotFoundException:
        return "ok"
"""
    name = functions(source, "ask")["ask"]
    before = aws.calls.count()
    everybody = aws.calls.count(functions_only=False)
    world.client("lambda").invoke(FunctionName=name)
    mine = [call for call in aws.calls.all() if call.caller == name]
    assert [(call.action, call.error) for call in mine] == [
        ("ecs:ListClusters", ""),
        ("secretsmanager:GetSecretValue", "ResourceNotFoundException"),
    ]
    assert aws.calls.count() == before + 2
    assert aws.calls.count(functions_only=False) >= everybody + 3  # those two and the Invoke
    invoked = [call.action for call in aws.calls.all() if call.operation == "Invoke"]
    assert invoked[-1] == "lambda:InvokeFunction"


@pytest.mark.parametrize(
    ("environ", "body", "expected"),
    [
        (
            {"HTTP_X_AMZ_TARGET": "CodeDeploy_20141006.CreateDeployment"},
            b"{}",
            ("codedeploy", "CreateDeployment"),
        ),
        (
            {"CONTENT_TYPE": "application/x-www-form-urlencoded; charset=utf-8"},
            b"Action=DescribeRules&Version=2015-12-01",
            ("elasticloadbalancing", "DescribeRules"),
        ),
        (
            {
                "PATH_INFO": "/2015-03-31/functions/a-function/invocations",
                "wsgi.url_scheme": "http",
                "SERVER_NAME": "x",
                "SERVER_PORT": "1",
            },
            b"{}",
            ("lambda", "Invoke"),
        ),
        (
            {"HTTP_X_AMZ_TARGET": "GraniteServiceVersion20100801.DescribeAlarms"},
            b"{}",
            ("monitoring", "DescribeAlarms"),
        ),
    ],
)
def test_service_and_operation_are_identified_in_each_aws_protocol(
    environ: dict[str, str], body: bytes, expected: tuple[str, str]
) -> None:
    signed, name = expected
    whole = {
        "REQUEST_METHOD": "POST",
        "PATH_INFO": "/",
        "HTTP_AUTHORIZATION": f"AWS4-HMAC-SHA256 Credential=KEY/1/us-east-1/{signed}/aws4_request",
        **environ,
    }
    found = parse_signature(whole)
    assert (found.key, found.signing_name) == ("KEY", signed)
    assert found.service == {"monitoring": "cloudwatch"}.get(signed, signed)
    assert identify_operation(whole, body, found.signing_name) == name


def test_a_call_with_an_unknown_access_key_is_not_attributed_to_a_function() -> None:
    calls = CallLog()
    calls.register_access_key("A", "function")
    calls.add("ecs", "ListTasks", calls.caller("A"), "")
    calls.add("ecs", "ListTasks", calls.caller("B"), "Refused")
    assert [call.caller for call in calls.all()] == ["function", ""]
    assert (calls.count(), calls.count(functions_only=False)) == (1, 2)


def test_the_signature_check_detects_a_changed_or_missing_moto_method() -> None:
    class Part:
        def method(self, one: str) -> None: ...

    assert check_signature(Part, "method", "self one") is Part.method
    with pytest.raises(MotoChanged, match=r"Part\.method has the parameters \(self one\)"):
        check_signature(Part, "method", "self one two")
    with pytest.raises(MotoChanged, match=r"has no .*Part\.gone"):
        check_signature(Part, "gone", "self")


_START_AND_STOP_SCRIPT = """
import sys
from pathlib import Path
from awsstage.server import EmbeddedAws
from awsstage.core.block import take_block
from awsstage.core.world import World

world = World(block=take_block(), speed=60, directory=Path(sys.argv[1]))
aws = EmbeddedAws(world)
aws.start()
print(world.block.aws, flush=True)
if sys.argv[2] == "stop":
    world.client("sts").get_caller_identity()
    aws.stop()
    world.processes.close()
    print("stopped", flush=True)
sys.stdin.read()
"""


@pytest.mark.slow
@pytest.mark.parametrize("how", ["stop", "kill"])
def test_a_stopped_or_killed_simulator_leaves_no_listener_or_lambda_runtime(
    tmp_path: Path, how: str
) -> None:
    child = subprocess.Popen(
        [sys.executable, "-c", _START_AND_STOP_SCRIPT, str(tmp_path), how],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    assert child.stdout is not None
    address = child.stdout.readline().strip()
    if how == "stop":
        assert child.stdout.readline() == "stopped\n"
    else:
        child.kill()
        child.wait(10)
    try:
        with pytest.raises(ConnectionRefusedError):
            http.client.HTTPConnection(address, AWS_PORT, timeout=2).connect()
        deadline = time.monotonic() + 10
        while (left := _list_lambda_runtimes(tmp_path)) and time.monotonic() < deadline:
            time.sleep(0.05)  # a runtime that was still starting exits on its own
        assert left == []
    finally:
        child.kill()
        child.communicate(timeout=10)


def _list_lambda_runtimes(directory: Path) -> list[str]:
    """Return the command lines of the processes that have this simulator's Lambda runtime log
    open."""
    log = str((directory / "lambda-runtime.log").resolve())
    command_lines = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if any(str(fd.readlink()) == log for fd in (process / "fd").iterdir()):
                command_lines.append((process / "cmdline").read_text())
        except OSError:
            continue  # it has ended, or is not ours
    return command_lines


def test_the_balancer_address_differs_from_the_api_and_task_addresses() -> None:
    block = Block(prefix="127.71.9", lock=open("/dev/null"))  # noqa: SIM115 # closed below
    assert block.aws != block.balancer != block.task(0)
    block.lock.close()


def test_an_api_operation_maps_to_its_iam_action_even_if_the_names_differ() -> None:
    assert iam_action("s3", "UploadPart") == "s3:PutObject"
    assert iam_action("s3", "AbortMultipartUpload") == "s3:AbortMultipartUpload"


def test_a_client_that_disconnects_early_causes_no_traceback(capsys):
    with socket.create_server(("127.0.0.1", 0)) as listening:
        client = socket.create_connection(listening.getsockname())
        client.sendall(b"GET / HTTP/1.1\r\nHost: aws\r\n\r\n")
        connection, address = listening.accept()

        def answer_too_late(environ, start_response):
            client.close()
            connection.shutdown(socket.SHUT_WR)  # the next write fails with EPIPE
            start_response("200 OK", [])
            return [b"late"]

        with _server(listening, answer_too_late) as server:
            server.process_request_thread(connection, address)
    assert client.fileno() == -1
    assert capsys.readouterr().err == ""
