"""Provides gRPC clients that are a socket and a few HTTP/2 frames, so a test can have hundreds."""

import socket

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, CONTINUATION = 0, 1, 3, 4, 6, 7, 9
END_STREAM, ACK, END_HEADERS = 1, 1, 4


def encode_frame(kind, flags=0, stream=0, payload=b""):
    return len(payload).to_bytes(3) + bytes((kind, flags)) + stream.to_bytes(4) + payload


class RawClient:
    """A connection to a task's proxy. ``tls`` is the client's context, if it has one."""

    def __init__(self, address, tls=None):
        self.socket = socket.create_connection((address, 8080), 60)
        if tls:
            tls.set_alpn_protocols(["h2"])
            self.socket = tls.wrap_socket(self.socket, server_hostname=address)
        self.socket.sendall(PREFACE + encode_frame(SETTINGS))
        self._frames = self.socket.makefile("rb")

    def __enter__(self):
        """Wait until the connection has reached etcd."""
        self.read_until(SETTINGS)
        return self

    def __exit__(self, *_):
        self.close()

    def wait_until_closed(self):
        self._frames.read()

    def close(self):
        self._frames.close()
        self.socket.close()

    def send(self, *frame):
        self.socket.sendall(encode_frame(*frame))

    def read_until(self, kind):
        """Return the payload of the next frame of this type."""
        while True:
            head = self._frames.read(9)
            payload = self._frames.read(int.from_bytes(head[:3]))
            if head[3] == kind:
                return payload

    def receives_graceful_goaway(self):
        """Whether the next GOAWAY lets every running call finish."""
        return self.read_until(GOAWAY) == b"\x7f\xff\xff\xff\0\0\0\0"

    def begin_call(self, method, stream=1):
        fields = {
            ":method": "POST",
            ":scheme": "http",
            ":path": f"/etcdserverpb.{method}",
            ":authority": "etcd",
            "content-type": "application/grpc",
        }
        literals = (f"\0{len(key):c}{key}{len(value):c}{value}" for key, value in fields.items())
        self.send(HEADERS, END_HEADERS, stream, "".join(literals).encode())

    def send_key(self, key, flags=0, *, is_watch=False):
        """Send a message whose first field is ``key``, or a request to watch that key."""
        message = b"\x0a%c%b" % (len(key), key)
        message = b"\x0a%c%b" % (len(message), message) if is_watch else message
        self.send(DATA, flags, 1, len(message).to_bytes(5) + message)
