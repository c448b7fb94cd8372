"""The page of a deployment while it runs, served on this machine alone.

Its address holds a random token, so no other user of this machine and no web page finds it. The
browser hears of what is new through server-sent events. After a lost connection it says how far it
had come, and misses nothing.
"""

from __future__ import annotations

import contextlib
import functools
import json
import secrets
import sys
import threading
import time
from collections.abc import Callable
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qs, urlsplit

from quorumshift.cli.service import Service, somebody, tell
from quorumshift.domain.deployment.approval import HANDOVER, TRAFFIC, Pause
from quorumshift.domain.errors import InvalidRequest, QuorumshiftError
from quorumshift.report.findings import table, waits_for_approval
from quorumshift.report.web.page import as_html

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import Execution


HOST = "127.0.0.1"
BEAT_SECONDS = 5.0
"""How long a connection is silent at most."""
RETRY_MILLISECONDS = 1000
"""How soon a browser that has lost the connection asks again; by itself it waits three seconds."""
LAST_WORDS_SECONDS = 2.0
"""How long the end of a story waits until every open page has heard it."""
MOST_BYTES = 1000
"""The longest that a page may ask."""
_GROWS = ("frames", "news", "load")
"""The parts of a story of which only what is new is told."""
_UNTOLD = object()
_HEADERS = {
    "Cache-Control": "no-store",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}

Act = Callable[[str], str]
"""Does what a button says, and returns a sentence about it. Raises if it cannot."""


class LivePage:
    """``url``: the page's address. ``listeners``: how many open pages hear of what is new."""

    def __init__(self, act: Act) -> None:
        self._act = act
        self._acting = threading.Lock()
        self.path = f"/{secrets.token_urlsafe(16)}"
        self._whole: dict[str, Any] = {}
        self._told: list[str] = []
        self._changed = threading.Condition()
        self.listeners = 0
        self._is_over = False
        self._server = _Server((HOST, 0), functools.partial(_Request, self))
        self.hosts = tuple(f"{name}:{self._server.server_port}" for name in (HOST, "localhost"))
        self.url = f"http://{self.hosts[0]}{self.path}"
        threading.Thread(target=self._server.serve_forever, name="live page", daemon=True).start()

    def tell(self, more: dict[str, Any]) -> None:
        """Show this from now on. See ``Story.more``. What has not changed is not kept again, as a
        deployment may wait for days."""
        with self._changed:
            known = {key: [] if key in _GROWS else self._whole.get(key, _UNTOLD) for key in more}
            more = {key: new for key, new in more.items() if new != known[key]}
            if not more:
                return
            grown = {key: [*self._whole.get(key, ()), *more.get(key, ())] for key in _GROWS}
            self._whole |= {**more, **grown}
            self._told.append(json.dumps(more))
            self._changed.notify_all()

    def act(self, action: str) -> str:
        """Do what a button says, one after the other."""
        with self._acting:
            return self._act(action)

    def close(self) -> None:
        """End, as soon as every open page has heard everything, and what a button began is done:
        a stop may have to wait for a deployment that is just being created."""
        with self._acting, self._changed:
            self._is_over = True
            self._changed.notify_all()
            self._changed.wait_for(lambda: not self.listeners, LAST_WORDS_SECONDS)
        self._server.shutdown()
        self._server.server_close()

    def page(self) -> str:
        """The whole page as it is now."""
        with self._changed:
            number = len(self._told)
            return as_html({**self._whole, "number": number}, live=self.path)

    def hear(self, after: int, write: Callable[[str], None]) -> None:
        """Write everything after this number, as it comes, until the story is over; nothing, to
        say that it goes on. ``write`` raises ``OSError`` when nobody listens any more."""
        with self._changed:
            self.listeners += 1
        try:
            write("")
            while True:
                with self._changed:
                    if len(self._told) <= after and not self._is_over:
                        self._changed.wait(BEAT_SECONDS)
                    new = self._told[after:]
                    if not new and self._is_over:
                        return
                write("".join(_event(after + at, told) for at, told in enumerate(new, 1)))
                after += len(new)
        finally:
            with self._changed:
                self.listeners -= 1
                self._changed.notify_all()


def _event(number: int, told: str) -> str:
    return f"id: {number}\ndata: {told}\n\n"


class _Server(ThreadingHTTPServer):
    """Each connection has a thread, which keeps no command from ending."""

    daemon_threads = True

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Not the end of a connection: browsers end them as they like, and the terminal belongs to
        the command."""
        if not isinstance(sys.exc_info()[1], OSError):
            super().handle_error(request, client_address)


class _Request(BaseHTTPRequestHandler):
    """One connection of a browser."""

    protocol_version = "HTTP/1.1"

    def __init__(self, page: LivePage, *connection: Any) -> None:
        self._page = page
        super().__init__(*connection)

    def do_GET(self) -> None:
        """The page, or what is new."""
        asked = urlsplit(self.path)
        if not self._is_for_us():
            return
        if asked.path == self._page.path:
            self._answer(HTTPStatus.OK, "text/html; charset=utf-8", self._page.page())
        elif asked.path == f"{self._page.path}/events":
            self._stream(parse_qs(asked.query).get("after", ["0"])[0])
        else:
            self._refuse(HTTPStatus.NOT_FOUND, "there is nothing here")

    def do_POST(self) -> None:
        """A button was pressed. The browser says which page it belongs to; another one may not."""
        if not self._is_for_us():
            return
        if self.path != f"{self._page.path}/act":
            self._refuse(HTTPStatus.NOT_FOUND, "there is nothing here")
        elif self.headers.get("Origin") not in {f"http://{host}" for host in self._page.hosts}:
            self._refuse(HTTPStatus.FORBIDDEN, "this page alone may ask for that")
        else:
            self._act()

    def _act(self) -> None:
        try:
            length = int(self.headers.get("Content-Length") or 0)
            if length > MOST_BYTES:
                raise ValueError("that is too long")
            said = self._page.act(str(json.loads(self.rfile.read(length))["action"]))
        except Exception as error:  # noqa: BLE001 # the person who pressed the button is told
            self._refuse(HTTPStatus.CONFLICT, str(error) or type(error).__name__)
        else:
            self._answer(HTTPStatus.OK, "application/json", json.dumps({"said": said}))

    def _is_for_us(self) -> bool:
        """Whether the browser means this machine: a stranger's name may lead here as well."""
        if self.headers.get("Host") in self._page.hosts:
            return True
        self._refuse(HTTPStatus.FORBIDDEN, f"ask for {self._page.hosts[0]}")
        return False

    def _stream(self, after: str) -> None:
        last = self.headers.get("Last-Event-ID") or after
        self.send_response(HTTPStatus.OK)
        self._headers("text/event-stream")
        self.send_header("Connection", "close")
        self.end_headers()
        self.close_connection = True

        def write(text: str) -> None:
            self.wfile.write((text or f"retry: {RETRY_MILLISECONDS}\n\n").encode())
            self.wfile.flush()

        with contextlib.suppress(OSError):  # the page was closed
            self._page.hear(int(last) if last.isdigit() else 0, write)

    def _refuse(self, status: HTTPStatus, why: str) -> None:
        self.close_connection = True
        self._answer(status, "application/json", json.dumps({"said": why}))

    def _answer(self, status: HTTPStatus, kind: str, text: str) -> None:
        body = text.encode()
        self.send_response(status)
        self._headers(kind)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        with contextlib.suppress(OSError):
            self.wfile.write(body)

    def _headers(self, kind: str) -> None:
        self.send_header("Content-Type", kind)
        for name, value in _HEADERS.items():
            self.send_header(name, value)

    def log_message(self, format: str, *args: Any) -> None:
        """Nothing: the terminal belongs to the command."""


# `--web`: shows a deployment on a page in the browser.


_STOP = {
    "name": "stop",
    "label": "Stop",
    "does": "Stop this deployment and roll it back: the traffic goes back to blue, and so do the "
    "votes.",
}
_APPROVE = {"label": "Approve", "style": "go"}
_REJECT = {"label": "Reject", "style": "back"}
_ANSWERS = {
    "approve": (
        TRAFFIC,
        True,
        "Let users have the new version. The Raft cluster is checked first.",
    ),
    "reject": (TRAFFIC, False, "Roll this deployment back. Users never get the new version."),
    "approve-handover": (HANDOVER, True, "Move the votes to green. After that the old tasks end."),
    "reject-handover": (HANDOVER, False, "Roll this deployment back. The users go back to blue."),
}
"""Button → its pause, whether it approves, and what it does. Each pause has its own, so a question
that somebody left open on the page cannot answer the next pause."""


class WebView:
    """``story``: what the page shows; it takes the events. ``url``: the page's address."""

    def __init__(self, service: Service, execution: Execution) -> None:
        from quorumshift.report.web.page import PageModel

        self.story = PageModel(service.configuration.raft.policy)
        self._service = service
        self._execution = execution
        self._page = LivePage(self._act)
        self.url = self._page.url

    def show(self, execution: Execution) -> None:
        """Show what the story has taken since the last time."""
        from quorumshift.report.web.reading import add_handovers

        self._execution, story = execution, self.story
        add_handovers(story, self._service.handover_histories)
        actions: list[dict[str, str]] = []
        if execution.running:
            waits = waits_for_approval(story.document)
            actions = [
                {"name": name, "does": does, **(_APPROVE if approves else _REJECT)}
                for name, (pause, approves, does) in _ANSWERS.items()
                if pause is waits
            ]
            actions += [] if "stop" in story.document else [_STOP]
        self._page.tell({**story.more(execution, time.time()), "actions": actions})

    def complain(self, text: str) -> None:
        """Show that AWS does not answer, until it does."""
        self._page.tell({"note": text})

    def close(self) -> None:
        """End, once the page has everything."""
        self._page.close()

    def _act(self, action: str) -> str:
        """Do what a button says. Raises ``QuorumshiftError`` with the reason if it cannot."""
        from quorumshift.adapters.aws.account import readable_errors

        with readable_errors(self._service.names):
            if action == "stop":
                return self._service.stopping(tell).stop(self._execution).text
            if action in _ANSWERS:
                pause, approves, _ = _ANSWERS[action]
                return self._answer(pause, approved=approves)
        raise InvalidRequest(f"this page cannot {action}")

    def _answer(self, pause: Pause, *, approved: bool) -> str:
        running = self._service.deployments.active()
        if running is None or running != table(self.story.document, "deployment").get("id"):
            raise QuorumshiftError("the deployment on this page is not under way any more")
        _, said = self._service.approver.decide(running, pause, approved=approved, who=somebody())
        return f"Deployment {running} was {said.reason}"
