"""Sends kafka-python's requests to one listener, under one deadline.

kafka-python's own clients follow the advertised addresses and can't connect to a controller, so
they can't query a particular task.
"""

import socket
import struct
from typing import Any

from kafka.errors import KafkaError, for_code
from kafka.net.sasl.plain import SaslMechanismPlain
from kafka.net.sasl.scram import SaslMechanismScram
from kafka.protocol.parser import KafkaProtocol
from kafka.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest

from quorumshift.adapters.access import NodeCredentials
from quorumshift.adapters.connection import LONGEST_TEXT, CallFailed, Deadline, awaiting_reply

_MAX_RESPONSE_BYTES = 32 << 20
"""A partition takes about 50 bytes."""
_MALFORMED = (KafkaError, struct.error, LookupError)


class Unusable(CallFailed):
    """The node responded, but not with what we need."""


class Denied(Unusable):
    """The node rejected our credentials, or our user lacks a permission."""


class WrongPassword(Denied):
    """SASL authentication failed."""


class Connection:
    """An open connection. Its methods raise ``CallFailed``."""

    def __init__(self, sock: socket.socket, port: int, deadline: Deadline) -> None:
        self._socket = sock
        self._port = port
        self._deadline = deadline
        self._protocol = KafkaProtocol(
            client_id="quorumshift", receive_message_max_bytes=_MAX_RESPONSE_BYTES
        )

    def call(self, request: Any) -> Any:
        """Send a request, and return its response."""
        with awaiting_reply(self._port, self._deadline.seconds, *_MALFORMED):
            self._protocol.send_request(request)
            self._socket.settimeout(self._deadline.timeout())
            self._socket.sendall(self._protocol.send_bytes())
            while True:
                self._socket.settimeout(self._deadline.timeout())
                if not (received := self._socket.recv(1 << 18)):
                    raise ConnectionError("the connection was closed")
                for _, response in self._protocol.receive_bytes(received):
                    return response

    def authenticate(self, mechanism: str, login: NodeCredentials, key: str) -> None:
        """Log in with SASL. ``key`` is the configuration key that sets the mechanism."""
        offer = self.call(SaslHandshakeRequest(version=1, mechanism=mechanism))
        if offer.error_code:
            offered = " or ".join(offer.mechanisms)[:LONGEST_TEXT] or '"none"'
            raise Denied(f"port {self._port} doesn't accept {mechanism}. Set {key} to {offered}")
        exchange = (SaslMechanismPlain if mechanism == "PLAIN" else SaslMechanismScram)(
            sasl_mechanism=mechanism,
            sasl_plain_username=login.username,
            sasl_plain_password=login.password,
        )
        while not exchange.is_done():
            reply = self.call(SaslAuthenticateRequest(version=1, auth_bytes=exchange.auth_bytes()))
            if reply.error_code:
                raise WrongPassword(
                    f"{mechanism} authentication failed on port {self._port}. Check the username "
                    "and password in raft.secret"
                )
            with awaiting_reply(self._port, self._deadline.seconds, *_MALFORMED):
                exchange.receive(bytes(reply.auth_bytes))


def describe_error_code(code: int) -> str:
    """Return Kafka's name for an error code."""
    return f"{for_code(code).message} (error {code})"
