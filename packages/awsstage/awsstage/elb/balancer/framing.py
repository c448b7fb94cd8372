"""Finds the end of an HTTP/1.1 message body (RFC 9112, section 6) without decoding or copying
it."""

from typing import Protocol

_MAX_LINE_BYTES = 8192


class BadFraming(ValueError):
    """A body's chunked encoding is malformed."""


class Framing(Protocol):
    """Tracks how much of a message's body has arrived."""

    @property
    def done(self) -> bool:
        """Whether the whole body has been seen."""

    def feed(self, data: bytes, start: int) -> int:
        """Consume ``data[start:]``, and return the index at which the body ends, or ``len(data)``
        if it continues."""


class NoBody:
    """The framing of a message that ends after its headers."""

    __slots__ = ()
    done = True

    def feed(self, data: bytes, start: int) -> int:
        return start


class FixedLength:
    """The framing of a body with a ``Content-Length``."""

    __slots__ = ("_bytes_left", "done")

    def __init__(self, length: int) -> None:
        self._bytes_left = length
        self.done = length == 0

    def feed(self, data: bytes, start: int) -> int:
        consumed = min(self._bytes_left, len(data) - start)
        self._bytes_left -= consumed
        self.done = self._bytes_left == 0
        return start + consumed


class UntilClose:
    """The framing of a response without a length, which ends when the connection closes."""

    __slots__ = ()
    done = False

    def feed(self, data: bytes, start: int) -> int:
        return len(data)


class Chunked:
    """The framing of a chunked body: chunks, a zero-length chunk, trailers and an empty line.

    ``_state`` is the next line expected: a chunk's ``size``, the line break ``after`` its data, or
    one of the ``trailers``.
    """

    __slots__ = ("_bytes_left", "_line", "_state", "done")

    def __init__(self) -> None:
        self.done = False
        self._state = "size"
        self._bytes_left = 0
        self._line = b""

    def feed(self, data: bytes, start: int) -> int:
        while start < len(data) and not self.done:
            if self._bytes_left:
                consumed = min(self._bytes_left, len(data) - start)
                self._bytes_left -= consumed
                start += consumed
                continue
            start = self._consume_line(data, start)
        return start

    def _consume_line(self, data: bytes, start: int) -> int:
        """Collect a line, advance the state if it's complete, and return the next unread index."""
        end = data.find(b"\n", start)
        self._line += data[start:] if end < 0 else data[start : end + 1]
        if len(self._line) > _MAX_LINE_BYTES:
            raise BadFraming("a chunk's size line is too long")
        if end < 0:
            return len(data)
        line, self._line = self._line.rstrip(b"\r\n"), b""
        if self._state == "size":
            self._begin_chunk(line)
        elif self._state == "after":
            if line:
                raise BadFraming("a chunk is longer than its size")
            self._state = "size"
        elif not line:
            self.done = True
        return end + 1

    def _begin_chunk(self, line: bytes) -> None:
        """Parse a chunk's hexadecimal size, ignoring extensions. Size zero starts the trailers."""
        digits = line.split(b";", 1)[0].strip()
        if not digits or digits.strip(b"0123456789abcdefABCDEF"):
            raise BadFraming("a chunk's size is no hexadecimal number")
        self._bytes_left = int(digits, 16)
        self._state = "after" if self._bytes_left else "trailers"
