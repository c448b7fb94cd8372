"""Tests that malformed requests harm neither the launcher nor its other clients.

Well-formed requests are mutated, and sent to the proxy (8080) and the control port (2381) of a
launcher with a memory limit. They read the key "script". A second client reads the key "bystander",
and must always get its value, "own".
"""

import contextlib
import json
import random
import re
import resource
import socket
from pathlib import Path

import pytest

from tests.launcher.frames import (
    CONTINUATION,
    DATA,
    END_HEADERS,
    HEADERS,
    PREFACE,
    RST_STREAM,
    SETTINGS,
    encode_frame,
)
from tests.launcher.tasks import b64, get_key, launch_fleet, put_key, request_json
from tests.rehearsal.fleet import post_to_control_port, until

pytestmark = pytest.mark.extended

MB = 1 << 20
BODY = json.dumps({"key": b64("script")}).encode()


def build_request(line, *headers, body=BODY, end=b"\r\n"):
    framing = (
        []
        if any(b"chunked" in header for header in headers)
        else [b"Content-Length: %d" % len(body)]
    )
    return end.join((line, b"Host: etcd", *headers, *framing, b"", body))


RANGE = b"POST /v3/kv/range HTTP/1.1"
CHUNKED = b"Transfer-Encoding: chunked"
CHUNKS = b"%x;a=b\r\n%b\r\n0\r\nTrailer: x\r\n\r\n" % (len(BODY), BODY)
SEED_REQUESTS = {
    8080: [
        build_request(RANGE) * 2,
        build_request(RANGE, end=b"\n") + build_request(RANGE),
        build_request(RANGE, CHUNKED, b"Expect: 100-continue", body=CHUNKS) + build_request(RANGE),
        build_request(RANGE, b"Connection: Upgrade", b"Upgrade: h2c") + build_request(RANGE),
        build_request(b"POST /v3/maintenance/status HTTP/1.0", body=b"{}"),
        build_request(b"HEAD /livez HTTP/1.1", body=b"")
        + build_request(b"CONNECT /livez HTTP/1.1"),
        PREFACE
        + encode_frame(SETTINGS)
        + encode_frame(HEADERS, 0, 1, b"\x83\x86")
        + encode_frame(CONTINUATION, END_HEADERS, 1, b"\x84")
        + encode_frame(DATA, 0, 1, bytes(5))
        + encode_frame(RST_STREAM, 0, 1, bytes(4)),
    ],
    2381: [
        build_request(b"POST /member HTTP/1.1", CHUNKED, body=CHUNKS),
        build_request(b"POST /member HTTP/1.1", body=b"[" * 5000),
        build_request(
            b"POST /bootstrap HTTP/1.1", body=b'{"cluster":"a","nodes":[{"address":"b"}]}'
        ),
    ],
}
"""The requests to mutate, by port."""
MUTATION_FRAGMENTS = (
    *(b"\r", b"\n", b"\r\n", b"\0", b" ", b":", b"\xff\xff\xff", b"-1", b"9" * 5000),
    *(CHUNKED + b"\r\n", b"Content-Length: 0\r\n", b"0\r\n\r\n", build_request(RANGE)),
)


def mutate_request(rng, original):
    """Delete, duplicate or replace up to three random slices of a request."""
    data = bytearray(original)
    for _ in range(rng.randrange(4)):
        offset = rng.randrange(len(data) + 1)
        piece = data[offset : offset + rng.choice((0, 1, 2, 20, len(data)))]
        replacement = rng.choice(
            (b"", piece * 2, rng.randbytes(len(piece)), rng.choice(MUTATION_FRAGMENTS))
        )
        data[offset : offset + len(piece)] = replacement
    return bytes(data)


def read_memory_bytes(process, field):
    status = Path(f"/proc/{process.pid}/status").read_text()
    return int(re.search(rf"{field}:\s+(\d+)", status)[1]) * 1024


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with launch_fleet(tmp_path_factory.mktemp("fuzz"), 1) as fleet:
        ((address, process),) = fleet.tasks.items()
        until(
            lambda: (
                put_key(address, "script", "theirs") == put_key(address, "bystander", "own") == 200
            )
        )
        cap = read_memory_bytes(process, "VmSize") + 400 * MB
        resource.prlimit(process.pid, resource.RLIMIT_AS, (cap, cap))
        yield fleet


@contextlib.contextmanager
def assert_launcher_survives(fleet, megabytes):
    """Yield the launcher's address. Afterwards, check that the launcher still serves, has logged no
    exception, and has raised its peak memory by less than ``megabytes``."""
    ((address, process),) = fleet.tasks.items()
    Path(f"/proc/{process.pid}/clear_refs").write_text("5")  # forgets the peak
    before = read_memory_bytes(process, "VmHWM")
    yield address
    assert get_key(address, "bystander") == "own"
    assert post_to_control_port(address, "/member")[0] == 200
    assert "Traceback" not in fleet.log(address).read_text()
    assert read_memory_bytes(process, "VmHWM") - before < megabytes * MB


@pytest.mark.parametrize(
    ("seed", "count"), [(0, 200), pytest.param(1, 10_000, marks=pytest.mark.slow)]
)
def test_malformed_requests_never_affect_another_clients_response(fleet, seed, count):
    rng = random.Random(seed)
    originals = [(port, one) for port, some in SEED_REQUESTS.items() for one in some]
    with assert_launcher_survives(fleet, 16) as address:
        for number in range(count):
            port, original = originals[number % len(originals)]
            sent = mutate_request(rng, original) if number >= len(originals) else original
            with socket.create_connection((address, port), 60) as client:
                with contextlib.suppress(ConnectionError):
                    client.sendall(sent)
                assert get_key(address, "bystander") == "own", sent
            assert get_key(address, "bystander") == "own", sent


@pytest.mark.parametrize(
    ("port", "start", "repeated"),
    [
        (
            8080,
            PREFACE + encode_frame(SETTINGS) + encode_frame(HEADERS, 0, 1),
            encode_frame(CONTINUATION, 0, 1, bytes(MB)),
        ),
        (8080, RANGE + b"\r\n", b"Name: value\r\n" * 80_000),
        (8080, build_request(RANGE, CHUNKED, body=b"0\r\n"), b"Name: value\r\n" * 80_000),
        (8080, build_request(RANGE, CHUNKED, body=b"1;"), b"x" * MB),
        (2381, b"POST /", b"x" * MB),
    ],
    ids=["http2-headers", "headers", "trailers", "chunk-extension", "control-port"],
)
def test_endless_headers_trailers_and_lines_are_not_buffered_in_memory(
    fleet, port, start, repeated
):
    with (
        assert_launcher_survives(fleet, 8) as address,
        socket.create_connection((address, port), 60) as client,
        contextlib.suppress(ConnectionError),
    ):
        client.sendall(start)
        for _ in range(48):
            client.sendall(repeated)


def test_large_bodies_share_a_memory_budget_that_is_freed_on_disconnect(fleet):
    """Twelve unfinished 16 MiB bodies exceed the proxy's 64 MiB budget."""
    head = b"%b\r\nHost: etcd\r\nContent-Length: %d\r\n\r\n" % (RANGE, 16 * MB)
    with assert_launcher_survives(fleet, 128) as address, contextlib.ExitStack() as clients:
        for _ in range(12):
            client = clients.enter_context(socket.create_connection((address, 8080), 60))
            with contextlib.suppress(ConnectionError):
                client.sendall(head + bytes(15 * MB))
        assert get_key(address, "bystander") == "own", "a short request always has room"
    until(lambda: request_json(address, "/v3/kv/range", {"key": b64("x" * MB)})[0] == 200)
