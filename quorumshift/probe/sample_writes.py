"""Writes to a team's own server, and reads back, with the requests in ``[rehearsal]``."""

import json
from dataclasses import dataclass

from quorumshift.adapters.connection import LONGEST_TEXT, MOST_BYTES, CallFailed
from quorumshift.adapters.http import SUCCESS, Upload, request
from quorumshift.config.sample_requests import SampleRequest, fill_request

TIMEOUT_SECONDS = 10.0


@dataclass(frozen=True, slots=True)
class SampleWrites:
    """The templates ``rehearsal.write`` and ``rehearsal.read``.

    Keys and values consist of letters, digits and hyphens. Use long random values that aren't part
    of their keys, because a value counts as present wherever it appears in a response.
    """

    write: str
    read: str

    def send_write(self, address: str, port: int, key: str, value: str) -> str:
        """Return an empty string if the server acknowledges the write, or else why it failed."""
        return _send(address, port, fill_request(self.write, key, value), "")

    def find_value(self, address: str, port: int, key: str, value: str) -> str:
        """Return an empty string if the key has this value, or else why not."""
        return _send(address, port, fill_request(self.read, key), value)


def _send(address: str, port: int, sample: SampleRequest, expected: str) -> str:
    """Return an empty string if the response is 2xx and contains ``expected``, or else why not."""
    method, path, content = sample.method, sample.path, sample.body.encode()
    body = json.loads(content) if sample.is_json else Upload(len(content), [content])
    try:
        with request(
            address, port, path, body if content else {}, TIMEOUT_SECONDS, method=method
        ) as response:
            status, text = response.status, response.read(MOST_BYTES).decode(errors="replace")
    except CallFailed as error:
        return f"{method} {path} failed: {error}"
    if status in SUCCESS and expected in text:
        return ""
    missing = " without the value that was written" if status in SUCCESS else ""
    return f"{method} {path} returned {status}{missing}: {text.strip()[:LONGEST_TEXT]!r}"
