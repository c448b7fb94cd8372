"""Tests that restrictive NATS server options either work or are mentioned in the error.

``options`` maps a server's number to its extra settings. The adapter, ``bench.control``, logs in as
``guard``. The 250 passed to ``NatsRaft`` is how many log entries a replica may lag.
"""

import base64
import binascii
import contextlib
import json
import socket

import pytest

from guard_tests.servers.nats.cluster import ACCOUNTS, PASSWORD, PORT, make_user
from quorumshift.adapters.access import Access
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift_guard.servers.nats.client import NatsClient
from quorumshift_guard.servers.nats.control import NatsRaft
from tests.servers.bench import until

pytestmark = pytest.mark.slow


def make_nkey(prefix):
    """Return an all-zero public NKey."""
    body = bytes([prefix]) + bytes(32)
    return base64.b32encode(body + binascii.crc_hqx(body, 0).to_bytes(2, "little")).decode()


def make_callout_options(*exempt, **more):
    """Configure an auth callout that never responds, so that only ``exempt`` users can log in."""
    block = {"issuer": make_nkey(0), "account": "APP", "auth_users": list(exempt)}
    return {"authorization": {"auth_callout": block, **more}}


def make_system_user_options(entry, **more):
    return {"accounts": {**ACCOUNTS, "SYS": {"users": [entry], **more}}}


def wait_for_error(bench, raft, words):
    """Wait until an observation reports an error that contains ``words``, and return it."""
    last_view = []

    def names_it():
        last_view[:] = [view := raft.observe(bench.voters)]
        return words in " ".join((*view.unsupported, *view.unknown))

    try:
        until(bench, words, names_it)
    except AssertionError:
        raise AssertionError(f"no word of {words}: {last_view[0]}") from None
    return last_view[0]


@pytest.mark.parametrize(
    ("options", "name"),
    [
        (make_callout_options("app", timeout=0.2), "auth_users"),
        (make_callout_options("app"), "auth_users"),  # its timeout is as long as ours
        (make_callout_options("app", timeout=30), "auth_users"),
        (make_system_user_options({"nkey": make_nkey(20 << 3)}), "NKeys"),  # a user key
        (
            make_system_user_options(make_user("guard") | {"allowed_connection_types": ["MQTT"]}),
            "allowed_connection",
        ),
        (
            make_system_user_options(make_user("guard") | {"permissions": {"subscribe": "other"}}),
            "_inbox",
        ),
        (make_system_user_options(make_user("guard") | {"proxy_required": True}), "proxy_required"),
        ({"tls": {"verify_and_map": True}}, "verify_and_map"),
        ({"max_control_line": 100}, "max_control_line"),
        ({"max_payload": 16}, "max_payload"),
        ({"max_subscription_tokens": 2}, "max_subscription_tokens"),
    ],
)
def test_error_mentions_the_server_option_that_blocks_access(start, options, name):
    bench = start(options=lambda _: options, secured="tls" in options)
    assert wait_for_error(bench, bench.control, name).membership is MemberListSource.UNKNOWN


def test_error_mentions_max_connections_when_the_server_is_full(start):
    bench = start(options=lambda _: {"max_connections": 1})
    bench.wait_whole()
    with contextlib.ExitStack() as others:

        def takes_the_slot():
            """The last observation's connection may still count, and a client that does not sign
            in is dropped after two seconds."""
            other = others.enter_context(socket.create_connection((bench.voters[0], PORT)))
            hello = json.dumps({"user": "app", "pass": PASSWORD})
            with contextlib.suppress(ConnectionError), other.makefile("rb") as lines:
                other.sendall(f"CONNECT {hello}\r\nPING\r\n".encode())
                return b"PONG\r\n" in lines
            return False

        until(bench, "the one connection", takes_the_slot)
        assert "max_connections" in bench.control.why_unreachable(bench.voters[0])


@pytest.mark.parametrize("secured", [False, True])
def test_server_is_replaced_with_supported_non_default_options(start, secured):
    """With TLS, the first server lacks ``handshake_first``, as if it were being rolled out."""

    def options(number):
        shared = {"jetstream": {"domain": "hub", "key": "made-up"}, "max_payload": 1024}
        if secured:
            return {**shared, "tls": {"handshake_first": number > 0}}
        return {**shared, **make_callout_options("app", "guard"), "proxy_protocol": True}

    bench = start(secured=secured, options=options)
    bench.fill("orders", 3, consumer={})
    new = bench.join()
    bench.remove(bench.voters[1])
    bench.wait_whole()
    found = bench.control.compare(bench.running())
    assert found.agreement == Agreement.AGREE
    assert found.subjects == 2  # the stream and its consumer
    assert new in found.members
    if secured:
        plain = NatsClient(PORT, Access(lambda: bench.credentials("guard")), 0.3)
        assert "handshake_first" in NatsRaft(plain, 250, managed=True).why_unreachable(new)


def test_a_server_reports_its_store_dir_as_it_was_configured(bench):
    directories = {at: data.directories for at, data in bench.wait_whole().data.items()}
    assert directories == {at: (str(bench.directory / at),) for at in bench.voters}
