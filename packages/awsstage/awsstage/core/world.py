"""The state that all engines of a simulation share. An *engine* adds a service's behaviour to
moto."""

import functools
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import botocore.config
import botocore.session

from awsstage.core.block import Block
from awsstage.core.processes import Spawner
from awsstage.core.quotas import RAISED, Quotas

REGION = "us-east-1"
ACCOUNT = "123456789012"
AWS_PORT = 4566
MAX_CALL_SECONDS = 600
"""The clients' read timeout. It's long because CreateStack returns only once the stack is
complete."""
USER_AGENT = "awsstage"
"""Identifies the requests of ``World.client``, which wait until a stack operation has ended."""
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "rehearsal", "AWS_SECRET_ACCESS_KEY": "rehearsal"}


@dataclass(frozen=True, slots=True)
class Event:
    """Something that happened in the simulation.

    ``at``: real seconds since the simulation started.
    ``kind``: the source, such as ``task``, ``deployment``, ``hook``, ``traffic``, ``alarm``,
    ``lambda`` or ``notification``.
    ``text``: a one-line description for the operator.
    ``data``: the same information in structured form.
    """

    at: float
    kind: str
    text: str
    data: dict[str, Any]


class EventLog:
    """All events, in order. Listeners run in the thread that logs the event, so they must be
    quick."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        self._events: list[Event] = []
        self._listeners: list[Any] = []
        self._lock = threading.Lock()

    def say(self, kind: str, text: str, **data: Any) -> None:
        """Append one event and notify the listeners."""
        event = Event(self.now(), kind, text, data)
        with self._lock:
            self._events.append(event)
            listeners = list(self._listeners)
        for listener in listeners:
            listener(event)

    def now(self) -> float:
        """Return the real seconds since the simulation started."""
        return time.monotonic() - self._began

    def listen(self, listener: Any) -> None:
        """Call ``listener(event)`` for every event from now on."""
        with self._lock:
            self._listeners.append(listener)

    def all(self, kind: str | None = None) -> list[Event]:
        """Return the events so far, optionally only those of one kind."""
        with self._lock:
            return [event for event in self._events if kind is None or event.kind == kind]


@dataclass
class World:
    """One simulation's addresses, clock speed, folder, child processes and event log.

    ``speed``: simulated seconds per real second. Raft's own timers run in real time.
    ``directory``: holds this run's logs, sockets and data.
    ``drops_events``: while set, EventBridge delivers nothing, and Lambda skips on-success
    destinations.
    ``task_roles``: maps each task's access key ID to its role's ARN and its task ID.
    ``quotas``: the account's quotas, which may be replaced at any time.
    """

    block: Block
    speed: float
    directory: Path
    processes: Spawner = field(default_factory=Spawner)
    events: EventLog = field(default_factory=EventLog)
    stopping: threading.Event = field(default_factory=threading.Event)
    drops_events: threading.Event = field(default_factory=threading.Event)
    task_roles: dict[str, tuple[str, str]] = field(default_factory=dict)
    quotas: Quotas = RAISED

    @property
    def endpoint(self) -> str:
        """The URL of the simulated AWS API."""
        return f"http://{self.block.aws}:{AWS_PORT}"

    def real(self, seconds: float) -> float:
        """Convert simulated seconds to real seconds."""
        return seconds / self.speed

    def sleep(self, aws_seconds: float) -> bool:
        """Sleep for ``aws_seconds`` of simulated time. Return ``True`` early if the simulation
        stops."""
        return self.stopping.wait(self.real(aws_seconds))

    def client(self, service: str) -> Any:
        """Return the cached botocore client for a simulated service. Threads can share it."""
        return _client(service, self.endpoint)


_session = functools.cache(botocore.session.get_session)
"""All clients share one session, because each new one lists botocore's models and endpoints
again."""
_SESSION_LOCK = threading.Lock()
"""Clients are thread-safe, but a session isn't."""


@functools.cache
def _client(service: str, endpoint: str) -> Any:
    with _SESSION_LOCK:
        return _session().create_client(
            service,
            region_name=REGION,
            endpoint_url=endpoint,
            aws_access_key_id=CREDENTIALS["AWS_ACCESS_KEY_ID"],
            aws_secret_access_key=CREDENTIALS["AWS_SECRET_ACCESS_KEY"],
            config=botocore.config.Config(
                retries={"total_max_attempts": 1},
                connect_timeout=5,
                read_timeout=MAX_CALL_SECONDS,
                inject_host_prefix=False,
                user_agent_extra=USER_AGENT,
            ),
        )
