"""``rehearsal.write`` and ``rehearsal.read``: their checks, and the requests that they describe."""

import socket
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from quorumshift.config import load
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.probe.sample_writes import SampleWrites
from tests.synthesized import SMALLEST

WRITE, READ = 'PUT /kv/{key} {"value": "{value}"}', "GET /kv/{key}"


def load_rehearsal(write, read):
    return load(SMALLEST, {"rehearsal.write": write, "rehearsal.read": read}).rehearsal


@pytest.mark.parametrize(
    ("write", "read"),
    [
        (WRITE, READ),
        ("PUT /kv/{key} {value}", READ),
        ("GET /set?key={key}&value={value}", 'POST /get {"key": "{key}"}'),
    ],
)
def test_valid_requests_are_accepted(write, read):
    rehearsal = load_rehearsal(write, read)
    assert (rehearsal.write, rehearsal.read) == (write, read)


@pytest.mark.parametrize(
    ("write", "read", "says"),
    [
        (WRITE, "", "requires rehearsal.read"),
        ("", READ, "requires rehearsal.write"),
        ("/kv/{key} {value}", READ, "then a path"),
        (WRITE, "GET http://localhost/kv/{key}", "then a path"),
        ("PUT /kv/{key}", READ, "must contain {key} and {value}"),
        ("PUT /{table}/{key} {value}", READ, "no other placeholder"),
        (WRITE, "GET /kv", "must contain {key}"),
        (WRITE, "GET /kv/{key}?is={value}", "no other placeholder"),
        ('PUT /kv/{key} {"value": {value}}', READ, "put them in quotes"),
    ],
)
def test_invalid_requests_are_rejected_with_the_reason(write, read, says):
    with pytest.raises(InvalidConfiguration) as error:
        load_rehearsal(write, read)
    assert says in str(error.value)


class Store(BaseHTTPRequestHandler):
    """Stores each body under its path. The path ``/kv/busy`` fails, and echoes the value."""

    def do_PUT(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.stored[self.path] = body
        self.server.content_type = self.headers["Content-Type"]
        self.respond(204, b"")

    def do_GET(self):
        body = self.server.stored.get(self.path)
        self.respond(200 if body else 404, body or b"not found")

    def respond(self, status, body):
        self.send_response(503 if self.path == "/kv/busy" else status)
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def server():
    with HTTPServer(("127.0.0.1", 0), Store) as server:
        server.stored = {}
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize(
    ("write", "body", "content_type"),
    [
        (WRITE, b'{"value": "red"}', "application/json"),
        ("PUT /kv/{key} {value}", b"red", "application/octet-stream"),
    ],
)
def test_a_write_is_sent_as_described_and_found_again(server, write, body, content_type):
    writes = SampleWrites(write, READ)
    assert writes.send_write(*server.server_address, "a", "red") == ""
    assert (server.stored, server.content_type) == ({"/kv/a": body}, content_type)
    assert writes.find_value(*server.server_address, "a", "red") == ""


def test_refusals_and_missing_or_wrong_values_are_explained(server):
    writes, node = SampleWrites(WRITE, READ), server.server_address
    writes.send_write(*node, "a", "red")
    assert "200 without the value" in writes.find_value(*node, "a", "blue")
    assert writes.find_value(*node, "b", "red") == "GET /kv/b returned 404: 'not found'"
    assert "PUT /kv/busy returned 503" in writes.send_write(*node, "busy", "red")
    assert "returned 503" in writes.find_value(*node, "busy", "red")


def test_an_unreachable_server_is_explained():
    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        problem = SampleWrites(WRITE, READ).send_write(*not_listening.getsockname(), "a", "red")
    assert problem.startswith("PUT /kv/a failed: ")
