"""Tests that every handler starts from the real zip under awslambdaric, AWS's runtime client."""

import importlib.metadata
import json
import subprocess
import sys
import time
import zipfile
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from awsstage.testing.isolation import NO_ACCOUNT
from infra.packaging.packages import write_code_zip
from quorumshift.names import PING
from tests.handlers import HANDLERS, PIPELINE_HANDLERS, name_deployed_module
from tests.synthesized import ROOT

pytestmark = pytest.mark.seam("lambda")

RUNTIME_LIBRARIES = (
    *("awslambdaric", "simplejson", "snapshot-restore-py"),
    *("boto3", "botocore", "jmespath", "python-dateutil", "s3transfer", "six", "urllib3"),
)
"""What Lambda's Python runtime provides: the runtime client, boto3 and their dependencies."""


class RuntimeApi(BaseHTTPRequestHandler):
    """Hands out a ping, and keeps the result that the runtime client posts."""

    def do_GET(self):
        body = json.dumps(PING).encode()
        self.send_response(200)
        self.send_header("Lambda-Runtime-Aws-Request-Id", "1")
        self.send_header("Lambda-Runtime-Deadline-Ms", str(int(time.time() + 60) * 1000))
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.result = self.path.removeprefix("/2018-06-01/runtime/"), body
        self.send_response(202)
        self.end_headers()


@pytest.fixture(scope="module")
def sandbox(tmp_path_factory):
    return create_sandbox(tmp_path_factory.mktemp("lambda"), with_guard=False)


@pytest.fixture(scope="module")
def guard_sandbox(tmp_path_factory):
    return create_sandbox(tmp_path_factory.mktemp("lambda"), with_guard=True)


def create_sandbox(folder, *, with_guard):
    """Give a folder the equivalents of Lambda's ``/var/task`` and ``/var/runtime``."""
    code = write_code_zip(ROOT, folder / "functions.zip", with_guard=with_guard)
    with zipfile.ZipFile(code.file) as archive:
        archive.extractall(folder / "task")
    (folder / "runtime").mkdir()
    for library in map(importlib.metadata.distribution, RUNTIME_LIBRARIES):
        for name in {file.parts[0] for file in library.files} - {"..", "__pycache__"}:
            (folder / "runtime" / name).symlink_to(library.locate_file(name))
    return folder


def invoke(sandbox, module):
    """Start a handler in a new process, and return the path and the body of its first result."""
    with HTTPServer(("127.0.0.1", 0), RuntimeApi) as api:
        api.result, api.timeout = None, 0.1
        environment = {
            **NO_ACCOUNT,
            "AWS_ENDPOINT_URL": "http://127.0.0.1:9",
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_LAMBDA_RUNTIME_API": f"127.0.0.1:{api.server_port}",
            "PYTHONPATH": str(sandbox / "runtime"),
        }
        # -S hides site-packages, and with it the editable install of the checkout.
        command = [sys.executable, "-S", "-m", "awslambdaric", f"{module}.handler"]
        with subprocess.Popen(command, cwd=sandbox / "task", env=environment) as client:
            try:
                while api.result is None:
                    assert client.poll() is None, "the runtime client exited without a result"
                    api.handle_request()
            finally:
                client.kill()
        return api.result


@pytest.mark.parametrize("module", sorted(PIPELINE_HANDLERS))
def test_every_handler_loads_from_the_zip_and_answers_a_ping(sandbox, module):
    assert invoke(sandbox, module) == ("invocation/1/response", {})


@pytest.mark.guard
@pytest.mark.parametrize("module", sorted(HANDLERS.keys() - PIPELINE_HANDLERS.keys()))
def test_every_handler_of_the_guard_loads_from_its_zip_and_answers_a_ping(guard_sandbox, module):
    assert invoke(guard_sandbox, name_deployed_module(module)) == ("invocation/1/response", {})


@pytest.mark.parametrize("missing", ["quorumshift.cli", "infra", "rich"])
def test_a_handler_cannot_import_from_the_checkout_or_the_virtual_environment(sandbox, missing):
    module = f"imports_{missing.replace('.', '_')}"
    (sandbox / "task" / f"{module}.py").write_text(f"import {missing}\n")
    path, error = invoke(sandbox, module)
    assert path == "init/error"
    assert f"No module named '{missing}'" in error["errorMessage"]
