"""Tests that the launcher's cache of parsed heads never changes what h11 would have decided."""

import random

import h11
import pytest

from quorumshift.launcher import wire

LINES = (
    b"Content-Length: 5",
    b"content-length: 0",
    b"CONTENT-LENGTH: 5",
    b"Content-Length: 7 ",
    b"Content-Length: 5, 5",
    b"Content-Length: -1",
    b"Transfer-Encoding: chunked",
    b"Connection: close",
    b" continued",
    b"Name: value",
    b"Name: value\nContent-Length: 5",
    b"Name : value",
)


def judge(parse, role, raw):
    try:
        return parse(role, raw)
    except wire.Malformed:
        return None


@pytest.mark.parametrize(
    ("role", "first_line"),
    [(h11.SERVER, b"POST /v3/kv/put HTTP/1.1\r\nHost: a"), (h11.CLIENT, b"HTTP/1.1 200 OK")],
)
def test_a_cached_head_is_the_same_as_a_parsed_one(role, first_line):
    rng, verdicts = random.Random(0), set()
    for _ in range(600):
        raw = b"\r\n".join((first_line, *rng.choices(LINES, k=rng.randrange(4)), b"", b""))
        head = judge(wire.parse_head, role, raw)
        assert head == judge(wire._parse, role, raw), raw
        verdicts.add(head and (head.length, head.is_chunked))
    assert verdicts >= {None, (None, False), (None, True), (0, False), (5, False)}
