"""Tests that malformed requests harm neither the launcher nor its other clients.

Well-formed requests are mutated, and sent to the proxy (8080) and the control port (2381) of a
launcher with a memory limit. They read the key "script". A second client reads the key "bystander",
and must always get its value, "own".
"""

from __future__ import annotations

import contextlib
import json
import random
import re
import resource
import socket
from pathlib import Path

import pytest

from tests.launcher.tasks import b64, call, get, launched, put
from tests.rehearsal.fleet import control, until

pytestmark = pytest.mark.extended

MB = 1 << 20
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, CONTINUATION = 0, 1, 3, 4, 9
BODY = json.dumps({"key": b64("script")}).encode()


def frame(kind, stream, payload=b"", flags=0):
    return len(payload).to_bytes(3) + bytes((kind, flags)) + stream.to_bytes(4) + payload


def request(line, *headers, body=BODY, end=b"\r\n"):
    framing = (
        []
        if any(b"chunked" in header for header in headers)
        else [b"Content-Length: %d" % len(body)]
    )
    return end.join((line, b"Host: etcd", *headers, *framing, b"", body))


RANGE = b"POST /v3/kv/range HTTP/1.1"
CHUNKED = b"Transfer-Encoding: chunked"
CHUNKS = b"%x;a=b\r\n%b\r\n0\r\nTrailer: x\r\n\r\n" % (len(BODY), BODY)
SOUND = {
    8080: [
        request(RANGE) * 2,
        request(RANGE, end=b"\n") + request(RANGE),
        request(RANGE, CHUNKED, b"Expect: 100-continue", body=CHUNKS) + request(RANGE),
        request(RANGE, b"Connection: Upgrade", b"Upgrade: h2c") + request(RANGE),
        request(b"POST /v3/maintenance/status HTTP/1.0", body=b"{}"),
        request(b"HEAD /livez HTTP/1.1", body=b"") + request(b"CONNECT /livez HTTP/1.1"),
        PREFACE
        + frame(SETTINGS, 0)
        + frame(HEADERS, 1, b"\x83\x86")
        + frame(CONTINUATION, 1, b"\x84", flags=4)
        + frame(DATA, 1, bytes(5))
        + frame(RST_STREAM, 1, bytes(4)),
    ],
    2381: [
        request(b"POST /member HTTP/1.1", CHUNKED, body=CHUNKS),
        request(b"POST /member HTTP/1.1", body=b"[" * 5000),
        request(b"POST /bootstrap HTTP/1.1", body=b'{"cluster":"a","nodes":[{"address":"b"}]}'),
    ],
}
"""The requests to mutate, by port."""
WORDS = (
    *(b"\r", b"\n", b"\r\n", b"\0", b" ", b":", b"\xff\xff\xff", b"-1", b"9" * 5000),
    *(CHUNKED + b"\r\n", b"Content-Length: 0\r\n", b"0\r\n\r\n", request(RANGE)),
)


def mutated(rng, original):
    """Delete, duplicate or replace up to three random slices of a request."""
    data = bytearray(original)
    for _ in range(rng.randrange(4)):
        offset = rng.randrange(len(data) + 1)
        piece = data[offset : offset + rng.choice((0, 1, 2, 20, len(data)))]
        replacement = rng.choice((b"", piece * 2, rng.randbytes(len(piece)), rng.choice(WORDS)))
        data[offset : offset + len(piece)] = replacement
    return bytes(data)


def memory(process, field):
    status = Path(f"/proc/{process.pid}/status").read_text()
    return int(re.search(rf"{field}:\s+(\d+)", status)[1]) * 1024


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with launched(tmp_path_factory.mktemp("fuzz"), 1) as fleet:
        ((address, process),) = fleet.tasks.items()
        until(lambda: put(address, "script", "theirs") == put(address, "bystander", "own") == 200)
        cap = memory(process, "VmSize") + 400 * MB
        resource.prlimit(process.pid, resource.RLIMIT_AS, (cap, cap))
        yield fleet


@contextlib.contextmanager
def unharmed(fleet, megabytes):
    """Yield the launcher's address. Afterwards, check that the launcher still serves, has logged no
    exception, and has raised its peak memory by less than ``megabytes``."""
    ((address, process),) = fleet.tasks.items()
    Path(f"/proc/{process.pid}/clear_refs").write_text("5")  # forgets the peak
    before = memory(process, "VmHWM")
    yield address
    assert get(address, "bystander") == "own"
    assert control(address, "/member")[0] == 200
    assert "Traceback" not in fleet.log(address).read_text()
    assert memory(process, "VmHWM") - before < megabytes * MB


@pytest.mark.parametrize(
    ("seed", "count"), [(0, 200), pytest.param(1, 10_000, marks=pytest.mark.slow)]
)
def test_malformed_requests_never_affect_another_clients_response(fleet, seed, count):
    rng = random.Random(seed)
    originals = [(port, one) for port, some in SOUND.items() for one in some]
    with unharmed(fleet, 16) as address:
        for number in range(count):
            port, original = originals[number % len(originals)]
            sent = mutated(rng, original) if number >= len(originals) else original
            with socket.create_connection((address, port), 60) as client:
                with contextlib.suppress(ConnectionError):
                    client.sendall(sent)
                assert get(address, "bystander") == "own", sent
            assert get(address, "bystander") == "own", sent


@pytest.mark.parametrize(
    ("port", "start", "repeated"),
    [
        (8080, PREFACE + frame(SETTINGS, 0) + frame(HEADERS, 1), frame(CONTINUATION, 1, bytes(MB))),
        (8080, RANGE + b"\r\n", b"Name: value\r\n" * 80_000),
        (8080, request(RANGE, CHUNKED, body=b"0\r\n"), b"Name: value\r\n" * 80_000),
        (8080, request(RANGE, CHUNKED, body=b"1;"), b"x" * MB),
        (2381, b"POST /", b"x" * MB),
    ],
    ids=["http2-headers", "headers", "trailers", "chunk-extension", "control-port"],
)
def test_endless_headers_trailers_and_lines_are_not_buffered_in_memory(
    fleet, port, start, repeated
):
    with (
        unharmed(fleet, 8) as address,
        socket.create_connection((address, port), 60) as client,
        contextlib.suppress(ConnectionError),
    ):
        client.sendall(start)
        for _ in range(48):
            client.sendall(repeated)


def test_large_bodies_share_a_memory_budget_that_is_freed_on_disconnect(fleet):
    head = b"%b\r\nHost: etcd\r\nContent-Length: %d\r\n\r\n" % (RANGE, 16 * MB)
    with unharmed(fleet, 128) as address, contextlib.ExitStack() as clients:
        for _ in range(12):
            client = clients.enter_context(socket.create_connection((address, 8080), 60))
            with contextlib.suppress(ConnectionError):
                client.sendall(head + bytes(15 * MB))
        assert get(address, "bystander") == "own", "a short request always has room"
    until(lambda: call(address, "/v3/kv/range", {"key": b64("x" * MB)})[0] == 200)
