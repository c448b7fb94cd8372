"""A client's connection: requests one after the other, each decided on by itself."""

from __future__ import annotations

import asyncio
import time
from http import HTTPStatus

from awsstage.elb.balancer import state
from awsstage.elb.balancer.counters import BalancerCounters
from awsstage.elb.balancer.framing import BadFraming
from awsstage.elb.balancer.groups import Target, TargetConnection
from awsstage.elb.balancer.heads import (
    LONGEST_HEAD,
    BadHead,
    Request,
    Response,
    read_request,
    read_response,
)
from awsstage.elb.balancer.routing import Forward, Router, choose_target
from awsstage.elb.balancer.streams import Stream


class Listener:
    """A port. ``router`` is replaced whole when rules change: the next request meets the new one,
    connections do not notice."""

    def __init__(self, spec: state.Listener, router: Router, counters: BalancerCounters) -> None:
        self.spec = spec
        self.router = router
        self.counters = counters
        self.port = str(spec.port).encode()
        self.closed = False
        self.clients: set[Client] = set()
        self.server: asyncio.Server | None = None

    async def open(self, address: str) -> None:
        """Begin to listen. Raises ``OSError``."""
        loop = asyncio.get_running_loop()
        self.server = await loop.create_server(self._accept, address, self.spec.port, backlog=512)

    def _accept(self) -> asyncio.Protocol:
        return Stream(self.router.default.choose(None)) if self.spec.tcp else Client(self)

    def close(self) -> None:
        """Stop listening; clients that wait are sent away, requests under way finish."""
        self.closed = True
        if self.server is not None:
            self.server.close()
        for client in list(self.clients):
            if client.exchange is None:
                client.transport.close()

    def sweep(self) -> None:
        """Close what has not moved for the idle timeout."""
        before = time.monotonic() - self.spec.idle_timeout
        for client in list(self.clients):
            client.expire(before)


class Client(asyncio.Protocol):
    """The load balancer's side of a connection from a client.

    ``buffer``: bytes read and not passed on yet. ``keeps``: the connection outlives the answer
    that is being given.
    """

    __slots__ = (
        "_paused",
        "address",
        "buffer",
        "exchange",
        "keeps",
        "listener",
        "touched",
        "transport",
    )

    transport: asyncio.Transport

    def __init__(self, listener: Listener) -> None:
        self.listener = listener
        self.exchange: Exchange | None = None
        self.buffer = b""
        self.keeps = True
        self.address = b""
        self.touched = time.monotonic()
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
            self._next()

    def connection_lost(self, exc: Exception | None) -> None:
        self.listener.clients.discard(self)
        exchange, self.exchange = self.exchange, None
        if exchange is not None:
            exchange.client_lost()

    def pause_writing(self) -> None:
        if self.exchange is not None and self.exchange.connection is not None:
            self.exchange.connection.hold(True)

    def resume_writing(self) -> None:
        if self.exchange is not None and self.exchange.connection is not None:
            self.exchange.connection.hold(False)

    def hold(self, paused: bool) -> None:
        """Stop or go on reading."""
        if paused is not self._paused and not self.transport.is_closing():
            self._paused = paused
            if paused:
                self.transport.pause_reading()
            else:
                self.transport.resume_reading()

    def keep(self, data: bytes) -> None:
        """Hold on to bytes whose turn has not come."""
        self.buffer += data
        if len(self.buffer) > LONGEST_HEAD:
            self.hold(True)

    def take(self) -> bytes:
        """What was kept, to be passed on now."""
        data, self.buffer = self.buffer, b""
        self.hold(False)
        return data

    def done(self) -> None:
        """The answer is given: on to the next request, or close."""
        self.exchange = None
        self.touched = time.monotonic()
        if not self.keeps or self.listener.closed:
            self.transport.close()
            return
        self.hold(False)
        if self.buffer:
            asyncio.get_running_loop().call_soon(self._next)

    def refuse(self, status: int) -> None:
        """Answer as the load balancer itself."""
        own = self.listener.counters.own
        own[status] = own.get(status, 0) + 1
        phrase = HTTPStatus(status).phrase
        page = f"<html><head><title>{status} {phrase}</title></head></html>\r\n"
        self.answer(status, page.encode(), "text/html")

    def answer(self, status: int, body: bytes, content_type: str) -> None:
        """Write a whole answer."""
        head = (
            f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\nServer: awselb/2.0\r\n"
            f"Content-Type: {content_type}\r\nContent-Length: {len(body)}\r\n"
            f"Connection: {'keep-alive' if self.keeps else 'close'}\r\n\r\n"
        )
        self.transport.write(head.encode() + body)

    def expire(self, before: float) -> None:
        """End what has not moved since ``before``."""
        if self.exchange is not None:
            if self.exchange.touched < before:
                self.exchange.expire()
        elif self.touched < before:
            self.transport.close()

    def _next(self) -> None:
        if self.exchange is not None or self.transport.is_closing():
            return
        end = self.buffer.find(b"\r\n\r\n")
        if end < 0:
            if len(self.buffer) > LONGEST_HEAD:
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
        self.keeps = False
        self.refuse(status)
        self.transport.close()

    def _serve(self, request: Request) -> None:
        forward = self.listener.router.route(request)
        group = forward.choose(request) if forward is not None else None
        target = choose_target(group, request) if group is not None else None
        if forward is not None and group is not None and target is not None:
            self.listener.counters.requests += 1
            group.counters.requests += 1
            self.exchange = Exchange(self, request, forward, target)
            self.exchange.start()
            return
        self.keeps = request.keep and request.framing.done
        if forward is not None and forward.action.status:
            action = forward.action
            self.answer(action.status, action.body.encode(), action.content_type)
        else:
            self.refuse(503)
        self.done()


# One request on its way to a target, and the answer on its way back.
#
# How ALB answers when something fails, and so this one:
#
# - the target refuses the connection: ALB answers 502. This one is kinder: no byte of the request
#   has left, so it asks the group's other targets first, each once; only then 502. The refusal is
#   counted (TargetConnectionErrorCount), so that it is seen all the same.
# - no connection within ten seconds, or no answer within the idle timeout: 504.
# - the target closes the connection while the request is under way, or answers nonsense: 502. Once
#   a byte of the request has left, it is never sent again.
# - the target goes away in the middle of its answer: the client's connection is closed.


_TARGET = b"X-Awsstage-Target"
"""Not AWS's: whoever measures sends this header, and the answer names the target in it."""


class Exchange:
    """``sent``: the request is on its way. ``tunnel``: a WebSocket; bytes pass as they are."""

    __slots__ = (
        "_began",
        "_connecting",
        "_head",
        "_response",
        "client",
        "connection",
        "forward",
        "over",
        "request",
        "target",
        "touched",
        "tunnel",
    )

    def __init__(self, client: Client, request: Request, forward: Forward, target: Target) -> None:
        self.client = client
        self.request = request
        self.forward = forward
        self.target = target
        self.connection: TargetConnection | None = None
        self.tunnel = False
        self.over = False
        self.touched = time.monotonic()
        self._began = 0.0
        self._head = b""
        self._response: Response | None = None
        self._connecting: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Send the request, at once if an idle connection waits."""
        connection = self.target.take_idle()
        if connection is not None:
            self._send(connection)
        else:
            self._connecting = asyncio.get_running_loop().create_task(self._connect())

    async def _connect(self) -> None:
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
                target.give_back(connection)
            else:
                self.target = target
                self._send(connection)
            return
        if not self.over:
            self._fail(status)

    def _send(self, connection: TargetConnection) -> None:
        self.connection = connection
        connection.exchange = self
        client = self.client
        head = self.request.to_target(client.address, client.listener.port)
        self.touched = self._began = time.monotonic()
        if client.buffer and not self.request.framing.done:
            self._pass_body(client.take(), head)
        else:
            connection.transport.write(head)

    def from_client(self, data: bytes) -> None:
        """More of the request, or already the next one."""
        if self.tunnel and self.connection is not None:
            self.touched = time.monotonic()
            self.connection.transport.write(data)
        elif self.connection is None or self.request.framing.done:
            self.client.keep(data)
        else:
            self.touched = time.monotonic()
            self._pass_body(data)

    def _pass_body(self, data: bytes, head: bytes = b"") -> None:
        assert self.connection is not None
        framing = self.request.framing
        try:
            end = framing.feed(data, 0)
        except BadFraming:
            self._fail(400)
            return
        if end < len(data):
            self.client.keep(data[end:])
            data = data[:end]
        self.connection.transport.write(head + data if head else data)

    def from_target(self, data: bytes) -> None:
        """More of the answer."""
        self.touched = time.monotonic()
        if self.tunnel:
            self.client.transport.write(data)
        elif self._response is not None:
            self._pass_answer(b"", data)
        else:
            self._head += data
            try:
                self._read_heads()
            except BadHead:
                self._fail(502)

    def _read_heads(self) -> None:
        while self._response is None:
            end = self._head.find(b"\r\n\r\n")
            if end < 0:
                if len(self._head) > LONGEST_HEAD:
                    raise BadHead(502, "the answer's head is too long")
                return
            head, rest = self._head[:end], self._head[end + 4 :]
            response = read_response(head, self.request.method)
            if response.status < 200 and response.status != 101:
                self.client.transport.write(head + b"\r\n\r\n")  # 100 Continue and the like
                self._head = rest
                continue
            self._head = b""
            self._begin_answer(response, rest)

    def _begin_answer(self, response: Response, rest: bytes) -> None:
        client, request = self.client, self.request
        group = self.target.group
        group.counters.answered(response.status, self.touched - self._began)
        if response.status == 101 and not request.upgrade:
            raise BadHead(502, "an upgrade that nobody asked for")
        self._response = response
        self.tunnel = response.status == 101
        client.keeps = (
            request.keep
            and not response.endless
            and request.framing.done
            and not client.listener.closed
        )
        if request.header(_TARGET.lower()):
            response.fields.append(b"%b: %b" % (_TARGET, self.target.spec.id.encode()))
        head = response.to_client(
            client.keeps, request.modern, self.forward.cookies(self.target, group.speed)
        )
        if self.tunnel:
            client.transport.write(head + rest)
            if client.buffer and self.connection is not None:
                self.connection.transport.write(client.take())
        else:
            self._pass_answer(head, rest)

    def _pass_answer(self, head: bytes, data: bytes) -> None:
        assert self._response is not None
        framing = self._response.framing
        try:
            end = framing.feed(data, 0)
        except BadFraming:
            self._break()
            return
        clean = end == len(data)
        if not clean:
            data = data[:end]
        if head or data:
            self.client.transport.write(head + data)
        if framing.done:
            self._finish(clean and self._response.reusable and self.request.framing.done)

    def _finish(self, reusable: bool) -> None:
        connection, self.connection = self.connection, None
        self.over = True
        if connection is not None:
            if reusable:
                self.target.give_back(connection)
            else:
                connection.close()
        self.client.done()

    def _fail(self, status: int) -> None:
        """Answer in the target's stead, or break off if its answer has begun."""
        if self._response is not None:
            self._break()
            return
        self.over = True
        self._drop()
        self._answer(status)

    def _answer(self, status: int) -> None:
        client = self.client
        client.keeps = self.request.keep and self.request.framing.done
        client.refuse(status)
        client.done()

    def _break(self) -> None:
        self.over = True
        self._drop()
        self.client.transport.abort()

    def _drop(self) -> None:
        connection, self.connection = self.connection, None
        if connection is not None:
            connection.exchange = None
            connection.abort()

    def hold_client(self, paused: bool) -> None:
        """Pause or resume reading the request."""
        self.client.hold(paused)

    def target_lost(self) -> None:
        """The target's side is closed."""
        self.connection = None
        response = self._response
        if self.over:
            return
        self.over = True
        if response is None:
            self._answer(502)
        elif self.tunnel or response.endless:
            self.client.transport.close()
        else:
            self.client.transport.abort()

    def client_lost(self) -> None:
        """The client's side is closed; nobody wants the answer."""
        self.over = True
        connection, self.connection = self.connection, None
        if connection is not None:
            if self.tunnel:
                connection.close()
            else:
                connection.exchange = None
                connection.abort()

    def expire(self) -> None:
        """Nothing has moved for longer than the idle timeout."""
        self._fail(504)
