"""Both sides of the protocol by which a child process reports its measurements in JSON lines.

The child periodically writes ``{"snapshot": …}``. When it reads the line ``finish`` from standard
input, it writes ``{"result": …}`` and exits. It writes nothing else to standard output.
"""

import asyncio
import json
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from awsstage.core.limits import wait_on
from quorumshift.domain.serialization import from_json, to_json

if TYPE_CHECKING:  # the children import this package too, and need no AWS client
    from awsstage.core.world import World


_TAIL_LINES = 15


async def open_standard_input() -> asyncio.StreamReader:
    """Return a non-blocking reader from which the child reads the parent's commands."""
    reader = asyncio.StreamReader()
    loop = asyncio.get_running_loop()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    return reader


def write_report(**report: Any) -> None:
    """Send one report from the child to the parent. Pass a dataclass as ``snapshot=`` or
    ``result=``."""
    print(json.dumps({kind: to_json(value) for kind, value in report.items()}), flush=True)


class ReporterFailed(RuntimeError):
    """The child exited or timed out. The message includes the end of its log."""


class Reporter[S, R]:
    """The parent's thread-safe handle on a child. ``S`` is the snapshot's dataclass, and ``R`` is
    the result's."""

    def __init__(
        self,
        world: World,
        module: str,
        arguments: tuple[str, ...],
        snapshot: type[S],
        result: type[R],
    ) -> None:
        self._world = world
        self._module = module
        self._arguments = arguments
        self._snapshot_type, self._result_type = snapshot, result
        self._log: Path = world.directory / f"{module.rpartition('.')[2]}.log"
        self._process: subprocess.Popen[bytes] | None = None
        self._changed = threading.Condition()
        self._snapshot: S | None = None
        self._result: R | None = None
        self._ended = False

    def start(self) -> None:
        """Start the child, and a thread that reads its reports."""
        self._process = self._world.processes.python(
            self._module,
            *self._arguments,
            log=self._log,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        threading.Thread(
            target=self._read_reports, name=f"{self._module} reader", daemon=True
        ).start()

    def latest(self) -> S | None:
        """Return the last snapshot, or ``None`` before the first. It never waits or raises, so a
        view can call it from its own thread."""
        return self._snapshot

    def wait_for(self, condition: Callable[[S], bool], description: str, seconds: float) -> S:
        """Wait up to ``seconds`` for a snapshot that meets ``condition``, and return it. Raises
        :class:`ReporterFailed`, with ``description`` in the message."""
        with self._changed:
            wait_on(
                self._changed,
                lambda: self._ended or (self._snapshot is not None and condition(self._snapshot)),
                seconds,
            )
            self._raise_if_crashed(description)
            if self._snapshot is None or not condition(self._snapshot):
                raise self._build_error(
                    f"timed out after {seconds:.0f} s waiting for {description}; the last report "
                    f"was {self._snapshot}"
                )
            return self._snapshot

    def finish(self, seconds: float, *details: str) -> R:
        """Ask the child to finish, and wait up to ``seconds`` for its result. Later calls return
        the same result. ``details`` are arguments for the ``finish`` command."""
        if self._process is None or self._process.stdin is None:
            raise ReporterFailed(f"{self._module} was not started")
        if not self._process.stdin.closed:
            try:
                self._process.stdin.write(f"{' '.join(('finish', *details))}\n".encode())
                self._process.stdin.close()
            except BrokenPipeError:
                pass  # it has ended: reported below, with its log
        with self._changed:
            wait_on(self._changed, lambda: self._ended or self._result is not None, seconds)
            self._raise_if_crashed("its result")
            if self._result is None:
                raise self._build_error(f"no result within {seconds:.0f} s")
            return self._result

    def _raise_if_crashed(self, waiting_for: str) -> None:
        if self._ended and self._result is None:
            code = None if self._process is None else self._process.wait()
            raise self._build_error(
                f"exited with code {code} while the rehearsal was waiting for {waiting_for}"
            )

    def _build_error(self, problem: str) -> ReporterFailed:
        lines = self._log.read_text(errors="replace").splitlines()[-_TAIL_LINES:]
        return ReporterFailed("\n".join([f"{self._module}: {problem} (log: {self._log})", *lines]))

    def _read_reports(self) -> None:
        """Store each report until the child's output closes, then wake the waiting threads."""
        assert self._process is not None
        assert self._process.stdout is not None
        try:
            with self._process.stdout as lines:
                for line in lines:
                    self._store_report(json.loads(line))
        finally:
            with self._changed:
                self._ended = True
                self._changed.notify_all()

    def _store_report(self, report: dict[str, Any]) -> None:
        with self._changed:
            if "result" in report:
                self._result = from_json(self._result_type, report["result"])
            else:
                self._snapshot = from_json(self._snapshot_type, report["snapshot"])
            self._changed.notify_all()
