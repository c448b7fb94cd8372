"""Tests the local web page that shows a running deployment, over real HTTP.

``LivePage.tell`` publishes an update, and ``hear(n, write)`` streams the updates after the nth as
server-sent events. The page's buttons post to ``/act``.
"""

import contextlib
import http.client
import json
import queue
import socket
import struct
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from quorumshift.cli.live_page import LivePage, _Server

pytestmark = pytest.mark.extended


def handle_action(action: str) -> str:
    if action != "stop":
        raise ValueError(f"no {action} here")
    return "it is being stopped"


@pytest.fixture
def live() -> Iterator[LivePage]:
    """Yield a running page that has published one update."""
    with contextlib.closing(LivePage(handle_action)) as page:
        page.tell({"title": "In progress", "news": [{"text": "one"}]})
        yield page


def send_request(
    live: LivePage, path: str = "", method: str = "GET", body: str = "", **headers: str
) -> tuple[int, str, http.client.HTTPMessage]:
    connection = http.client.HTTPConnection(live.hosts[0], timeout=10)
    with contextlib.closing(connection):
        connection.request(method, live.path + path, body or None, headers)
        response = connection.getresponse()
        return response.status, response.read().decode(), response.headers


def test_the_page_embeds_the_published_state_and_is_not_cached(live: LivePage) -> None:
    status, page, headers = send_request(live)
    assert (status, headers["Cache-Control"]) == (200, "no-store")
    assert '"title": "In progress"' in page
    assert f'"live": "{live.path}"' in page
    assert live.url == f"http://{live.hosts[0]}{live.path}"


def test_a_request_with_the_wrong_path_or_host_header_is_rejected(live: LivePage) -> None:
    status, said, _ = send_request(live, "x")
    assert (status, json.loads(said)) == (404, {"said": "not found"})
    assert send_request(live, Host="evil.example")[0] == 403


def test_the_event_stream_resumes_after_the_last_update_that_the_browser_received(
    live: LivePage,
) -> None:
    """A browser passes its position in ``after``, or in ``Last-Event-ID`` when it reconnects."""
    live.tell({"news": [{"text": "two"}]})
    with contextlib.ExitStack() as stack:
        answers = []
        for after, headers in (("1", {}), ("0", {"Last-Event-ID": "1"})):
            connection = http.client.HTTPConnection(live.hosts[0], timeout=10)
            stack.enter_context(contextlib.closing(connection))
            connection.request("GET", f"{live.path}/events?after={after}", None, headers)
            answers.append(connection.getresponse())
        live.tell({"news": [{"text": "three"}]})
        live.close()
        for answer in answers:
            rows = answer.read().decode().splitlines()
            updates = [json.loads(row[6:]) for row in rows if row.startswith("data: ")]
            assert [update["news"][0]["text"] for update in updates] == ["two", "three"]


def test_the_event_stream_sends_only_changed_fields(live: LivePage) -> None:
    """A deployment that waits for a person is polled every two seconds, possibly for days."""
    live.tell({"title": "In progress", "note": "", "news": []})
    live.tell({"title": "In progress", "note": "", "news": []})
    live.tell({"title": "Deployed", "note": "", "news": []})
    chunks: list[str] = []
    live.close()
    live.hear(1, chunks.append)
    data = "".join(chunks).split("data: ")[1:]
    assert [json.loads(event.split("\n")[0]) for event in data] == [
        {"note": ""},
        {"title": "Deployed"},
    ]


def test_only_known_actions_from_the_pages_own_origin_are_accepted(live: LivePage) -> None:
    same_origin = {"Origin": f"http://{live.hosts[0]}"}
    status, said, _ = send_request(live, "/act", "POST", '{"action": "stop"}', **same_origin)
    assert (status, json.loads(said)) == (200, {"said": "it is being stopped"})
    status, said, _ = send_request(live, "/act", "POST", '{"action": "dance"}', **same_origin)
    assert (status, json.loads(said)) == (409, {"said": "no dance here"})
    for other in ({"Origin": "http://evil.example"}, {}):
        assert send_request(live, "/act", "POST", '{"action": "stop"}', **other)[0] == 403


def test_closing_the_server_waits_for_a_running_action_to_finish() -> None:
    begun, may_end, done = threading.Event(), threading.Event(), threading.Event()

    def stop(_: str) -> str:
        begun.set()
        may_end.wait(10)
        done.set()
        return "stopped"

    live = LivePage(stop)
    pressed = threading.Thread(target=live.act, args=["stop"])
    pressed.start()
    begun.wait(10)
    threading.Timer(1.0, may_end.set).start()
    live.close()
    assert done.is_set()
    pressed.join()


def test_reset_connections_and_malformed_requests_print_nothing_to_stderr(
    live: LivePage, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    serve, served = _Server.process_request_thread, queue.SimpleQueue[str]()

    def watched(server: _Server, *connection: Any) -> None:
        served.put("begun")
        serve(server, *connection)
        served.put("ended")

    monkeypatch.setattr(_Server, "process_request_thread", watched)
    host, port = live.hosts[0].split(":")
    for request in ("", f"POST {live.path}/act HTTP/1.1\r\nHost: {live.hosts[0]}\r\n"):
        with socket.create_connection((host, int(port))) as connection:
            connection.sendall(request.encode())
            assert served.get(timeout=60) == "begun"
            hang_up = struct.pack("ii", 1, 0)  # a linger time of zero makes closing send a reset
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, hang_up)
        assert served.get(timeout=60) == "ended"
    status, _, _ = send_request(
        live, "/act", "POST", "{}", **{"Origin": f"http://{live.hosts[0]}", "Content-Length": "x"}
    )
    assert status == 409  # the page's status for any rejected action
    assert capfd.readouterr().err == ""
