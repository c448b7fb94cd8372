"""Records a real cluster's responses byte for byte, and replays them in place of its sockets.

To record them again, run ``QUORUMSHIFT_TEST_RECORD=1 make unit
ARGS=packages/guard/guard_tests/servers/kafka/test_real_cluster.py`` after ``scripts/servers.sh
kafka``.
"""

import contextlib
import json
import os
from collections import defaultdict
from pathlib import Path
from unittest.mock import patch

from kafka.protocol.api_key import ApiKey

from quorumshift.adapters.connection import NotSent, connect
from quorumshift_guard.servers.kafka import client

FOLDER = Path(__file__).with_name("testdata")
_IS_RECORDING = bool(os.environ.get("QUORUMSHIFT_TEST_RECORD"))
_HEADER_BYTES = 8
"""The bytes of a response's length and correlation ID."""


def _make_request_key(request):
    """Return a request's API and version, and the body that follows its client ID."""
    api, version = int.from_bytes(request[4:6]), int.from_bytes(request[6:8])
    return f"{ApiKey(api).name} v{version} {request.partition(b'quorumshift')[2].hex()}"


class _Recorder:
    def __init__(self, real, responses):
        self._real = real
        self._responses = responses
        self.settimeout = real.settimeout
        self.close = real.close

    def sendall(self, request):
        self._request = _make_request_key(bytes(request))
        self._received = b""
        self._real.sendall(request)

    def recv(self, size):
        received = self._real.recv(size)
        self._received += received
        if not self._request.startswith("Sasl"):
            self._responses[self._request] = self._received[_HEADER_BYTES:].hex()
        return received


@contextlib.contextmanager
def record(name, addresses):
    """Save the last response to each request, with node N at the address ``127.0.0.N``."""
    responses = defaultdict(dict)
    nodes = {address: node for node, address in addresses.items()}

    def open_recorder(host, port, *rest):
        real = connect(host, port, *rest)
        return contextlib.closing(_Recorder(real, responses[f"127.0.0.{nodes[host]}:{port}"]))

    with patch.object(client, "connect", open_recorder):
        yield
    if _IS_RECORDING:
        text = json.dumps(responses, indent=1, sort_keys=True)
        (FOLDER / f"{name}.json").write_text(f"{text}\n")


class _Player:
    def __init__(self, responses):
        self._responses = responses

    def settimeout(self, seconds):
        pass

    def sendall(self, request):
        self._request = bytes(request)

    def recv(self, size):
        if (body := self._responses.get(_make_request_key(self._request))) is None:
            raise TimeoutError
        response = self._request[8:12] + bytes.fromhex(body)
        return len(response).to_bytes(4) + response


def load_recording(name):
    return json.loads((FOLDER / f"{name}.json").read_text())


def replay(responses):
    """Return a context in which the adapter gets these responses, and opens no socket."""

    def open_player(host, port, *_):
        if f"{host}:{port}" not in responses:
            raise NotSent(f"cannot connect to port {port} (connection refused)")
        return contextlib.nullcontext(_Player(responses[f"{host}:{port}"]))

    return patch.object(client, "connect", open_player)


def decode_response(kind, body, version):
    """Return a response that can be edited and encoded again."""
    response = kind.decode(body, version=version)
    response._header = None  # kafka-python needs this attribute to encode, but decode omits it
    return response
