"""The page of a deployment that runs, over real HTTP."""

from __future__ import annotations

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


def act(action: str) -> str:
    if action != "stop":
        raise ValueError(f"no {action} here")
    return "it is being stopped"


@pytest.fixture
def live() -> Iterator[LivePage]:
    with contextlib.closing(LivePage(act)) as page:
        page.tell({"title": "In progress", "news": [{"text": "one"}]})
        yield page


def ask(
    live: LivePage, path: str = "", method: str = "GET", body: str = "", **headers: str
) -> tuple[int, str, http.client.HTTPMessage]:
    connection = http.client.HTTPConnection(live.hosts[0], timeout=10)
    with contextlib.closing(connection):
        connection.request(method, live.path + path, body or None, headers)
        answer = connection.getresponse()
        return answer.status, answer.read().decode(), answer.headers


def test_the_page_has_what_was_told(live: LivePage) -> None:
    status, page, headers = ask(live)
    assert (status, headers["Cache-Control"]) == (200, "no-store")
    assert '"title": "In progress"' in page
    assert f'"live": "{live.path}"' in page
    assert live.url == f"http://{live.hosts[0]}{live.path}"


def test_only_who_knows_the_address_gets_anything(live: LivePage) -> None:
    status, said, _ = ask(live, "x")
    assert (status, json.loads(said)) == (404, {"said": "not found"})
    assert ask(live, Host="evil.example")[0] == 403


def test_a_page_hears_everything_after_what_it_has(live: LivePage) -> None:
    """Though its connection broke in between."""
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
            told = [json.loads(row[6:]) for row in rows if row.startswith("data: ")]
            assert [one["news"][0]["text"] for one in told] == ["two", "three"]


def test_what_has_not_changed_is_not_told_again(live: LivePage) -> None:
    """A deployment that waits for a person is looked at every two seconds, for days."""
    live.tell({"title": "In progress", "note": "", "news": []})
    live.tell({"title": "In progress", "note": "", "news": []})
    live.tell({"title": "Deployed", "note": "", "news": []})
    told: list[str] = []
    live.close()
    live.hear(1, told.append)
    data = "".join(told).split("data: ")[1:]
    assert [json.loads(one.split("\n")[0]) for one in data] == [{"note": ""}, {"title": "Deployed"}]


def test_a_button_works_on_this_page_alone(live: LivePage) -> None:
    mine = {"Origin": f"http://{live.hosts[0]}"}
    status, said, _ = ask(live, "/act", "POST", '{"action": "stop"}', **mine)
    assert (status, json.loads(said)) == (200, {"said": "it is being stopped"})
    status, said, _ = ask(live, "/act", "POST", '{"action": "dance"}', **mine)
    assert (status, json.loads(said)) == (409, {"said": "no dance here"})
    for other in ({"Origin": "http://evil.example"}, {}):
        assert ask(live, "/act", "POST", '{"action": "stop"}', **other)[0] == 403


def test_what_a_button_began_is_done_before_the_command_ends() -> None:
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


def test_a_browser_that_hangs_up_leaves_the_terminal_alone(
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
            hang_up = struct.pack("ii", 1, 0)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, hang_up)
        assert served.get(timeout=60) == "ended"
    status, _, _ = ask(
        live, "/act", "POST", "{}", **{"Origin": f"http://{live.hosts[0]}", "Content-Length": "x"}
    )
    assert status == 409
    assert capfd.readouterr().err == ""
