"""Tests how the launcher follows a gRPC connection, and the frames that it adds."""

from unittest.mock import Mock

import pytest

from quorumshift.servers.etcd.launcher.http2 import Relay
from tests.launcher.frames import (
    ACK,
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEADERS,
    PING,
    RST_STREAM,
    encode_frame,
)

ETCDS_GOAWAY = encode_frame(GOAWAY, payload=(1).to_bytes(4) + bytes(4))
PIECE_SIZES = pytest.mark.parametrize("size", [1, 5, 10, 1000])


def split(data, size):
    return [data[start : start + size] for start in range(0, len(data), size)]


def encode_call(stream):
    """The body looks like a frame, and must not be read as one."""
    body = encode_frame(HEADERS, END_HEADERS, 99)
    return encode_frame(HEADERS, END_HEADERS, stream) + encode_frame(DATA, END_STREAM, stream, body)


@pytest.mark.parametrize("from_etcd", [b"", ETCDS_GOAWAY], ids=["ours", "etcd's"])
def test_a_client_gets_no_goaway_after_another(from_etcd):
    """A later one with a higher stream ID makes grpc-go drop the connection."""
    relay = Relay(client := Mock())
    passed_on = relay.inspect_responses(from_etcd)
    relay.send_away()
    relay.send_away()
    frames = [passed_on, *(call.args[0] for call in client.write.call_args_list)]
    assert [frame[3] for frame in frames if frame] == [GOAWAY, PING]


@PIECE_SIZES
def test_a_client_gets_only_whole_frames_and_whole_header_blocks(size):
    units = [
        encode_frame(HEADERS, 0, 1, b"abc") + encode_frame(CONTINUATION, END_HEADERS, 1, b"def"),
        encode_frame(DATA, 0, 1, bytes(40)),
        encode_frame(HEADERS, END_HEADERS | END_STREAM, 1),
    ]
    relay, passed_on = Relay(Mock()), b""
    for piece in split(b"".join(units), size):
        passed_on += relay.inspect_responses(piece)
        assert passed_on in [b"".join(units[:count]) for count in range(4)]
    assert passed_on == b"".join(units)


@PIECE_SIZES
def test_a_connection_is_drained_only_after_the_calls_that_crossed_the_goaway(size):
    relay = Relay(client := Mock())

    def is_drained_after(inspect, data):
        for piece in split(data, size):
            inspect(piece)
        return relay.is_drained.is_set()

    requests, responses = relay.inspect_requests, relay.inspect_responses
    assert not is_drained_after(requests, encode_frame(HEADERS, END_HEADERS, 1))  # a watch
    assert not is_drained_after(responses, encode_frame(HEADERS, END_HEADERS, 1))
    relay.send_away()
    ping = client.write.call_args.args[0]
    assert not is_drained_after(requests, encode_frame(PING, ACK, payload=b"for etcd"))
    assert not is_drained_after(requests, encode_call(3) + encode_call(5))
    assert not is_drained_after(requests, encode_frame(PING, ACK, payload=ping[9:]))
    assert not is_drained_after(requests, encode_frame(RST_STREAM, 0, 5, bytes(4)))
    assert is_drained_after(responses, encode_frame(HEADERS, END_HEADERS | END_STREAM, 3))


@pytest.mark.parametrize("request_ends_late", [False, True])
def test_a_connection_is_not_drained_in_the_middle_of_a_response(request_ends_late):
    relay = Relay(client := Mock())
    relay.inspect_requests(encode_frame(HEADERS, END_HEADERS, 1) + encode_frame(DATA, 0, 1, b"put"))
    steps = [
        (relay.inspect_requests, encode_frame(DATA, END_STREAM, 1)),
        (relay.inspect_responses, encode_frame(HEADERS, END_HEADERS, 1)),
    ]
    for inspect, frame in reversed(steps) if request_ends_late else steps:
        inspect(frame)
    relay.send_away()
    relay.inspect_requests(encode_frame(PING, ACK, payload=client.write.call_args.args[0][9:]))
    relay.inspect_responses(encode_frame(DATA, 0, 1, b"done"))
    assert not relay.is_drained.is_set()
    relay.inspect_responses(encode_frame(HEADERS, END_HEADERS | END_STREAM, 1))
    assert relay.is_drained.is_set()
