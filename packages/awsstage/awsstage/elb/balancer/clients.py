"""Accepts clients' connections, and routes and proxies each HTTP request individually.

A message's *head* is its start line and headers. Its ``framing`` finds the end of its body, and
``framing.done`` means that the whole body has been read.
"""

import asyncio
import time
from http import HTTPStatus

from awsstage.elb.balancer import state
from awsstage.elb.balancer.counters import BalancerCounters
from awsstage.elb.balancer.framing import BadFraming
from awsstage.elb.balancer.groups import Target, TargetConnection
from awsstage.elb.balancer.heads import (
    MAX_HEAD_BYTES,
    BadHead,
    Request,
    Response,
    read_request,
    read_response,
)
from awsstage.elb.balancer.routing import Router, RuleAction, choose_target
from awsstage.elb.balancer.streams import Stream


class Listener:
    """A listening port. When its rules change, ``router`` is replaced, which affects the next
    request without disturbing open connections."""

    def __init__(self, spec: state.Listener, router: Router, counters: BalancerCounters) -> None:
        self.spec = spec
        self.router = router
        self.counters = counters
        self.port = str(spec.port).encode()
        self.closed = False
        self.clients: set[Client] = set()
        self.server: asyncio.Server | None = None

    async def open(self, address: str) -> None:
        """Start listening. Raises ``OSError`` if the port isn't available."""
        loop = asyncio.get_running_loop()
        self.server = await loop.create_server(self._accept, address, self.spec.port, backlog=512)

    def _accept(self) -> asyncio.Protocol:
        """Return the handler for a new connection: a TCP relay or an HTTP proxy."""
        return Stream(self.router.default.choose(None)) if self.spec.tcp else Client(self)

    def close(self) -> None:
        """Stop listening and disconnect idle clients. Requests in progress can finish."""
        self.closed = True
        if self.server is not None:
            self.server.close()
        for client in list(self.clients):
            if client.exchange is None:
                client.transport.close()

    def sweep(self) -> None:
        """Apply the idle timeout to every client."""
        cutoff = time.monotonic() - self.spec.idle_timeout
        for client in list(self.clients):
            client.expire(cutoff)


class Client(asyncio.Protocol):
    """The load balancer's side of an HTTP connection from a client.

    ``exchange``: the request in progress, if any.
    ``buffer``: bytes that have been received but not yet forwarded.
    ``keep_alive``: whether the connection stays open after the current response.
    """

    __slots__ = (
        "_paused",
        "address",
        "buffer",
        "exchange",
        "keep_alive",
        "last_active",
        "listener",
        "transport",
    )

    transport: asyncio.Transport

    def __init__(self, listener: Listener) -> None:
        self.listener = listener
        self.exchange: Exchange | None = None
        self.buffer = b""
        self.keep_alive = True
        self.address = b""
        self.last_active = time.monotonic()
        self._paused = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        self.address = transport.get_extra_info("peername")[0].encode()
        self.listener.clients.add(self)

    def data_received(self, data: bytes) -> None:
        if self.exchange is not None:
            self.exchange.from_client(data)
        else:
            self.buffer += data
            self._start_next_request()

    def connection_lost(self, exc: Exception | None) -> None:
        self.listener.clients.discard(self)
        exchange, self.exchange = self.exchange, None
        if exchange is not None:
            exchange.client_lost()

    def pause_writing(self) -> None:
        """Stop reading from the target while the client's write buffer is full."""
        if self.exchange is not None and self.exchange.connection is not None:
            self.exchange.connection.set_reading_paused(True)

    def resume_writing(self) -> None:
        """Resume reading from the target, now that the client has caught up."""
        if self.exchange is not None and self.exchange.connection is not None:
            self.exchange.connection.set_reading_paused(False)

    def set_reading_paused(self, paused: bool) -> None:
        """Pause or resume reading from the client, for flow control."""
        if paused is not self._paused and not self.transport.is_closing():
            self._paused = paused
            if paused:
                self.transport.pause_reading()
            else:
                self.transport.resume_reading()

    def buffer_data(self, data: bytes) -> None:
        """Buffer bytes that can't be forwarded yet, and pause reading if there are too many."""
        self.buffer += data
        if len(self.buffer) > MAX_HEAD_BYTES:
            self.set_reading_paused(True)

    def take_buffer(self) -> bytes:
        """Return the buffered bytes, empty the buffer, and resume reading."""
        data, self.buffer = self.buffer, b""
        self.set_reading_paused(False)
        return data

    def finish_request(self) -> None:
        """After a response, either close the connection or move on to the next request."""
        self.exchange = None
        self.last_active = time.monotonic()
        if not self.keep_alive or self.listener.closed:
            self.transport.close()
            return
        self.set_reading_paused(False)
        if self.buffer:
            asyncio.get_running_loop().call_soon(self._start_next_request)

    def send_error(self, status: int) -> None:
        """Send the load balancer's own error page, and count it for the metrics."""
        error_counts = self.listener.counters.own
        error_counts[status] = error_counts.get(status, 0) + 1
        phrase = HTTPStatus(status).phrase
        page = f"<html><head><title>{status} {phrase}</title></head></html>\r\n"
        self.send_response(status, page.encode(), "text/html")

    def send_response(self, status: int, body: bytes, content_type: str) -> None:
        """Send a complete response that comes from the load balancer instead of a target."""
        head = (
            f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\nServer: awselb/2.0\r\n"
            f"Content-Type: {content_type}\r\nContent-Length: {len(body)}\r\n"
            f"Connection: {'keep-alive' if self.keep_alive else 'close'}\r\n\r\n"
        )
        self.transport.write(head.encode() + body)

    def expire(self, cutoff: float) -> None:
        """Time out the request, or close the connection, if it has been idle since ``cutoff``."""
        if self.exchange is not None:
            if self.exchange.last_active < cutoff:
                self.exchange.expire()
        elif self.last_active < cutoff:
            self.transport.close()

    def _start_next_request(self) -> None:
        """Parse and serve the next request, if its head has arrived and no other is in progress."""
        if self.exchange is not None or self.transport.is_closing():
            return
        end = self.buffer.find(b"\r\n\r\n")
        if end < 0:
            if len(self.buffer) > MAX_HEAD_BYTES:
                self._reject(400)
            return
        head, self.buffer = self.buffer[:end], self.buffer[end + 4 :]
        try:
            request = read_request(head.lstrip(b"\r\n"))
        except BadHead as error:
            self._reject(error.status)
            return
        self._serve(request)

    def _reject(self, status: int) -> None:
        """Respond to an invalid request with an error, and close the connection."""
        self.keep_alive = False
        self.send_error(status)
        self.transport.close()

    def _serve(self, request: Request) -> None:
        """Forward a request to a target, or send its rule's fixed response, or else send 503."""
        forward = self.listener.router.route(request)
        group = forward.choose(request) if forward is not None else None
        target = choose_target(group, request) if group is not None else None
        if forward is not None and group is not None and target is not None:
            self.listener.counters.requests += 1
            group.counters.requests += 1
            self.exchange = Exchange(self, request, forward, target)
            self.exchange.start()
            return
        self.keep_alive = request.keep_alive and request.framing.done
        if forward is not None and forward.action.status:
            action = forward.action
            self.send_response(action.status, action.body.encode(), action.content_type)
        else:
            self.send_error(503)
        self.finish_request()


# Proxying a request to a target, and its response back. Failures are handled as on an ALB:
#
# - If the target refuses the connection, an ALB returns 502. The simulator is more lenient: nothing
#   has been sent yet, so it first tries each of the group's other targets once. The refusal still
#   counts in TargetConnectionErrorCount.
# - No connection within ten seconds, or no response within the idle timeout, results in 504.
# - If the target closes the connection before responding, or its response is malformed, the result
#   is 502. A request is never retried once any of it has been sent.
# - If the target disconnects in the middle of its response, the client's connection is closed.


_TARGET_HEADER = b"X-Awsstage-Target"
"""A header for measurements, which AWS doesn't have. If a request includes it, the response has the
target's address in the same header."""


class Exchange:
    """Proxies one request to a target, and its response back to the client.

    ``forward``: the action of the listener rule that matched.
    ``over``: whether the exchange has ended, successfully or not.
    ``tunnel``: whether the connection has become a WebSocket, whose bytes are relayed unchanged.
    """

    __slots__ = (
        "_connecting",
        "_head",
        "_response",
        "_sent_at",
        "client",
        "connection",
        "forward",
        "last_active",
        "over",
        "request",
        "target",
        "tunnel",
    )

    def __init__(
        self, client: Client, request: Request, forward: RuleAction, target: Target
    ) -> None:
        self.client = client
        self.request = request
        self.forward = forward
        self.target = target
        self.connection: TargetConnection | None = None
        self.tunnel = False
        self.over = False
        self.last_active = time.monotonic()
        self._sent_at = 0.0
        self._head = b""
        self._response: Response | None = None
        self._connecting: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Send the request on an idle connection to the target, or else start connecting."""
        connection = self.target.take_idle()
        if connection is not None:
            self._send_request(connection)
        else:
            self._connecting = asyncio.get_running_loop().create_task(self._connect())

    async def _connect(self) -> None:
        """Connect and send the request, trying each of the group's targets at most once.

        If the exchange has ended in the meantime, the connection goes to the target's idle pool.
        """
        target: Target | None = self.target
        tried: set[Target] = set()
        status = 502
        while target is not None:
            try:
                connection = target.take_idle() or await target.connect(target.group.source)
            except OSError as error:
                target.group.counters.refused += 1
                status = 504 if isinstance(error, TimeoutError) else 502
                tried.add(target)
                target = target.group.pick(tried)
                continue
            if self.over:
                target.release_connection(connection)
            else:
                self.target = target
                self._send_request(connection)
            return
        if not self.over:
            self._fail(status)

    def _send_request(self, connection: TargetConnection) -> None:
        """Send the request's head to the target, with any of its body that has already arrived."""
        self.connection = connection
        connection.exchange = self
        client = self.client
        head = self.request.to_target(client.address, client.listener.port)
        self.last_active = self._sent_at = time.monotonic()
        if client.buffer and not self.request.framing.done:
            self._forward_request_body(client.take_buffer(), head)
        else:
            connection.transport.write(head)

    def from_client(self, data: bytes) -> None:
        """Forward bytes from the client. Buffer them instead if the target isn't connected yet, or
        if they belong to the next request."""
        if self.tunnel and self.connection is not None:
            self.last_active = time.monotonic()
            self.connection.transport.write(data)
        elif self.connection is None or self.request.framing.done:
            self.client.buffer_data(data)
        else:
            self.last_active = time.monotonic()
            self._forward_request_body(data)

    def _forward_request_body(self, data: bytes, head: bytes = b"") -> None:
        """Send ``head`` and the body bytes in ``data``, and buffer whatever follows the body."""
        assert self.connection is not None
        framing = self.request.framing
        try:
            end = framing.feed(data, 0)
        except BadFraming:
            self._fail(400)
            return
        if end < len(data):
            self.client.buffer_data(data[end:])
            data = data[:end]
        self.connection.transport.write(head + data if head else data)

    def from_target(self, data: bytes) -> None:
        """Handle bytes from the target: relay tunnel or body data, or collect the response head."""
        self.last_active = time.monotonic()
        if self.tunnel:
            self.client.transport.write(data)
        elif self._response is not None:
            self._forward_response_body(b"", data)
        else:
            self._head += data
            try:
                self._parse_response_heads()
            except BadHead:
                self._fail(502)

    def _parse_response_heads(self) -> None:
        """Relay any interim responses, and start the final response once its head is complete."""
        while self._response is None:
            end = self._head.find(b"\r\n\r\n")
            if end < 0:
                if len(self._head) > MAX_HEAD_BYTES:
                    raise BadHead(502, "the answer's head is too long")
                return
            head, rest = self._head[:end], self._head[end + 4 :]
            response = read_response(head, self.request.method)
            if response.status < 200 and response.status != 101:
                self.client.transport.write(head + b"\r\n\r\n")  # 100 Continue and the like
                self._head = rest
                continue
            self._head = b""
            self._start_response(response, rest)

    def _start_response(self, response: Response, rest: bytes) -> None:
        """Record the response's metrics, and send its head to the client, followed by ``rest``, the
        bytes received after the head. Status 101 turns the exchange into a tunnel."""
        client, request = self.client, self.request
        group = self.target.group
        group.counters.record_response(response.status, self.last_active - self._sent_at)
        if response.status == 101 and not request.upgrade:
            raise BadHead(502, "an upgrade that nobody asked for")
        self._response = response
        self.tunnel = response.status == 101
        client.keep_alive = (
            request.keep_alive
            and not response.ends_on_close
            and request.framing.done
            and not client.listener.closed
        )
        if request.header(_TARGET_HEADER.lower()):
            response.fields.append(b"%b: %b" % (_TARGET_HEADER, self.target.spec.id.encode()))
        head = response.to_client(
            client.keep_alive, request.is_http_11, self.forward.cookies(self.target, group.speed)
        )
        if self.tunnel:
            client.transport.write(head + rest)
            if client.buffer and self.connection is not None:
                self.connection.transport.write(client.take_buffer())
        else:
            self._forward_response_body(head, rest)

    def _forward_response_body(self, head: bytes, data: bytes) -> None:
        """Send ``head`` and the body bytes in ``data``, and finish if the body is complete.

        Bytes beyond the end of the body are discarded, and prevent reuse of the target's
        connection.
        """
        assert self._response is not None
        framing = self._response.framing
        try:
            end = framing.feed(data, 0)
        except BadFraming:
            self._abort_both_connections()
            return
        has_no_excess = end == len(data)
        if not has_no_excess:
            data = data[:end]
        if head or data:
            self.client.transport.write(head + data)
        if framing.done:
            self._finish(has_no_excess and self._response.reusable and self.request.framing.done)

    def _finish(self, reusable: bool) -> None:
        """End a successful exchange, and pool or close the connection to the target."""
        connection, self.connection = self.connection, None
        self.over = True
        if connection is not None:
            if reusable:
                self.target.release_connection(connection)
            else:
                connection.close()
        self.client.finish_request()

    def _fail(self, status: int) -> None:
        """End with an error response, or abort if the target's response has already started."""
        if self._response is not None:
            self._abort_both_connections()
            return
        self.over = True
        self._abort_target_connection()
        self._respond_with_error(status)

    def _respond_with_error(self, status: int) -> None:
        """Send an error page. The connection can stay open only if the whole request was read."""
        client = self.client
        client.keep_alive = self.request.keep_alive and self.request.framing.done
        client.send_error(status)
        client.finish_request()

    def _abort_both_connections(self) -> None:
        self.over = True
        self._abort_target_connection()
        self.client.transport.abort()

    def _abort_target_connection(self) -> None:
        """Abort the connection, detaching it first so that it doesn't call :meth:`target_lost`."""
        connection, self.connection = self.connection, None
        if connection is not None:
            connection.exchange = None
            connection.abort()

    def hold_client(self, paused: bool) -> None:
        """Pause or resume reading the request."""
        self.client.set_reading_paused(paused)

    def target_lost(self) -> None:
        """Handle the target's disconnection, and send 502 if it hadn't started to respond.

        Disconnecting is the normal end of a tunnel, or of a response without a length. Any other
        response has been cut short, so the client's connection is aborted.
        """
        self.connection = None
        response = self._response
        if self.over:
            return
        self.over = True
        if response is None:
            self._respond_with_error(502)
        elif self.tunnel or response.ends_on_close:
            self.client.transport.close()
        else:
            self.client.transport.abort()

    def client_lost(self) -> None:
        """Disconnect from the target, because the client has gone. A tunnel is flushed first."""
        self.over = True
        connection, self.connection = self.connection, None
        if connection is not None:
            if self.tunnel:
                connection.close()
            else:
                connection.exchange = None
                connection.abort()

    def expire(self) -> None:
        """Fail the request, because the idle timeout has passed."""
        self._fail(504)
