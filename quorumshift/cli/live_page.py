"""Serves the page of a running deployment on localhost (``--web``).

Its URL holds a random token, so that other users and other web pages cannot find it. The browser
gets updates as server-sent events, and resumes after a lost connection without missing any.

``Host`` and ``Origin`` are checked. A server in the account would need a login, and could fail with
the deployment.
"""

import contextlib
import functools
import json
import secrets
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qs, urlsplit

from quorumshift.cli.options import somebody
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.domain.deployment.approval import HANDOVER, TRAFFIC, ApprovalPoint
from quorumshift.domain.errors import InvalidRequest, QuorumshiftError
from quorumshift.report.web.page import PageModel, add_handovers, render_html
from quorumshift.wiring.deployment import DeploymentWiring

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import Execution
    from quorumshift.report.model.progress import Progress
    from quorumshift.report.model.scene import Scene
    from quorumshift.report.model.timeline import TimelineEntry


HOST = "127.0.0.1"
BEAT_SECONDS = 5.0
"""The longest time between two heartbeats on a connection."""
RETRY_MILLISECONDS = 1000
"""How soon a browser reconnects; its default is three seconds."""
LAST_WORDS_SECONDS = 2.0
"""How long the server waits at its end until every open page has the last update."""
MOST_BYTES = 1000
"""The largest request body that a page may send."""
_GROWS = ("frames", "news", "load")
"""The keys of the page's data that are sent incrementally."""
_HEADERS = {
    "Cache-Control": "no-store",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}

Act = Callable[[str], str]
"""Runs the action of a button, and returns a sentence about it. Raises if it fails."""


class LivePage:
    """The HTTP server of the page. ``url``: its address. ``listeners``: how many pages are
    connected."""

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
        """Publish an update from ``PageModel.build_update``. Unchanged values are not stored again,
        because a deployment may wait for days."""
        with self._changed:
            known: dict[str, Any] = self._whole | {key: [] for key in _GROWS}
            more = {key: new for key, new in more.items() if key not in known or new != known[key]}
            if not more:
                return
            grown = {key: [*self._whole.get(key, ()), *more.get(key, ())] for key in _GROWS}
            self._whole |= {**more, **grown}
            self._told.append(json.dumps(more))
            self._changed.notify_all()

    def act(self, action: str) -> str:
        """Run the action of a button. Actions run one at a time."""
        with self._acting:
            return self._act(action)

    def close(self) -> None:
        """Stop the server once every open page has all updates, and any running action has
        finished: a stop may have to wait for a deployment that is being created."""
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
            return render_html({**self._whole, "number": number}, live=self.path)

    def hear(self, after: int, write: Callable[[str], None]) -> None:
        """Stream the updates after this number, and heartbeats, until the deployment has ended.
        ``write`` raises ``OSError`` when the browser has disconnected."""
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
    """Serves each connection in a daemon thread, which does not delay the command's exit."""

    daemon_threads = True

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore closed connections: browsers close them at will, and the terminal is in use."""
        if not isinstance(sys.exc_info()[1], OSError):
            super().handle_error(request, client_address)


class _Request(BaseHTTPRequestHandler):
    """One connection of a browser."""

    protocol_version = "HTTP/1.1"

    def __init__(self, page: LivePage, *connection: Any) -> None:
        self._page = page
        super().__init__(*connection)

    def do_GET(self) -> None:
        """Serve the page, or its update stream."""
        asked = urlsplit(self.path)
        if not self._is_for_us():
            return
        if asked.path == self._page.path:
            self._answer(HTTPStatus.OK, "text/html; charset=utf-8", self._page.page())
        elif asked.path == f"{self._page.path}/events":
            self._stream(parse_qs(asked.query).get("after", ["0"])[0])
        else:
            self._refuse(HTTPStatus.NOT_FOUND, "not found")

    def do_POST(self) -> None:
        """Run a button's action, unless the request comes from another origin."""
        if not self._is_for_us():
            return
        if self.path != f"{self._page.path}/act":
            self._refuse(HTTPStatus.NOT_FOUND, "not found")
        elif self.headers.get("Origin") not in {f"http://{host}" for host in self._page.hosts}:
            self._refuse(HTTPStatus.FORBIDDEN, "only the deployment page can make this request")
        else:
            self._act()

    def _act(self) -> None:
        try:
            length = int(self.headers.get("Content-Length") or 0)
            if length > MOST_BYTES:
                raise ValueError("the request body is too long")
            said = self._page.act(str(json.loads(self.rfile.read(length))["action"]))
        except Exception as error:  # noqa: BLE001 # the page shows the error
            self._refuse(HTTPStatus.CONFLICT, str(error) or type(error).__name__)
        else:
            self._answer(HTTPStatus.OK, "application/json", json.dumps({"said": said}))

    def _is_for_us(self) -> bool:
        """Whether the Host header names this machine: a foreign name may also resolve to it."""
        if self.headers.get("Host") in self._page.hosts:
            return True
        self._refuse(HTTPStatus.FORBIDDEN, f"unexpected Host header; use {self._page.hosts[0]}")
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
        """Log nothing, because the terminal is in use."""


_ANSWERS = {
    "approve": (TRAFFIC, True),
    "reject": (TRAFFIC, False),
    "approve-handover": (HANDOVER, True),
    "reject-handover": (HANDOVER, False),
}
"""Button → its pause, and whether it approves. Each pause has its own buttons, so that a stale page
cannot decide the next pause."""


def list_buttons(progress: Progress) -> Iterator[dict[str, str]]:
    """Yield the buttons of a running deployment."""
    terms = progress.terms
    for name, (pause, approves) in _ANSWERS.items():
        if progress.approval and progress.approval.pause is pause:
            label, style = ("Approve", "go") if approves else ("Reject", "back")
            does = (terms.approve if approves else terms.reject)[pause.name]
            yield {"name": name, "label": label, "style": style, "does": does}
    if not progress.is_stopping:
        yield {
            "name": "stop",
            "label": "Stop and roll back",
            "style": "danger",
            "does": terms.rollback,
        }


class WebView:
    """Shows a deployment in the browser. ``model``: takes the events. ``url``: the page's
    address."""

    def __init__(self, service: Service, execution: Execution) -> None:
        self.model = PageModel(service.configuration.raft.policy, service.names.cluster)
        self.model.installed_environment = service.installed_environment
        self._service = service
        self._execution = execution
        self._page = LivePage(self._act)
        self.url = self._page.url

    def show(self, scene: Scene, entries: Sequence[TimelineEntry]) -> None:
        """Publish what the model has received since the last call."""
        self._execution = execution = scene.execution
        add_handovers(self.model, self._service.wiring.handover_histories)
        actions = list(list_buttons(scene.progress)) if execution.running else []
        self._page.tell({**self.model.build_update(execution, scene.at), "actions": actions})

    def complain(self, text: str) -> None:
        """Show that AWS does not respond, until it does."""
        self._page.tell({"note": text})

    def close(self) -> None:
        """Stop once the page has all updates."""
        self._page.close()

    def _act(self, action: str) -> str:
        """Run the action of a button. Raises ``QuorumshiftError`` with the reason if it fails."""
        from quorumshift.adapters.aws.account import readable_errors

        if reason := self._service.why_other_release():
            raise QuorumshiftError(reason)
        with readable_errors(self._service.names):
            if action == "stop":
                return self._service.stopping(tell).stop(self._execution).text
            if action in _ANSWERS:
                pause, approves = _ANSWERS[action]
                return self._answer(pause, approved=approves)
        raise InvalidRequest(f"unknown action: {action}")

    def _answer(self, pause: ApprovalPoint, *, approved: bool) -> str:
        running = self._service.wiring.deployments.active()
        if running is None or running != self.model.data.deployment.id:
            raise QuorumshiftError("the deployment on this page is no longer running")
        _, said = self._service.wiring.job(DeploymentWiring).approver.decide(
            running, pause, approved=approved, who=somebody()
        )
        return f"Deployment {running} was {said.reason}"
