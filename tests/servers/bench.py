"""Defines the test cluster (a *bench*) that the Raft contract tests run against, and helpers for
waiting on it."""

import contextlib
import itertools
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Protocol

from quorumshift.domain.cluster.observation import RaftRole, RaftView
from quorumshift.domain.errors import Transient
from quorumshift.ports.raft import RaftControl

MAX_PAUSES = 300
DIE_WITH_PARENT = ("setpriv", "--pdeathsig=KILL")
"""Goes before a server's command, so that the server ends even if the test process is killed."""


class RaftBench(Protocol):
    """A three-voter test cluster that can inject faults and advance time. ``voters`` holds the
    initial voters' addresses."""

    voters: tuple[str, ...]

    @property
    def control(self) -> RaftControl:
        """The adapter under test."""

    def spare(self, number: int) -> str:
        """Return the ``number``-th address outside the initial cluster."""

    def boot(self, address: str) -> None:
        """Start the process of a node that was admitted."""

    def crash(self, address: str) -> None:
        """Kill a node's process."""

    def losing_replies(self, address: str) -> str:
        """Return the address of a proxy to ``address`` that drops the response to every membership
        change."""

    def write(self, key: str, value: str, via: str) -> bool:
        """Write through the node at ``via``, and return whether the cluster acknowledged the
        write."""

    def read(self, key: str, via: str) -> str | None:
        """Return the result of a linearizable read through the node at ``via``."""

    def pause(self) -> None:
        """Let a tenth of a second pass."""


def until(bench: RaftBench, what: str, done: Callable[[], bool]) -> None:
    """Wait up to 30 seconds of the bench's time for ``done``. ``what`` labels the condition in the
    failure message."""
    for _ in range(MAX_PAUSES):
        if done():
            return
        bench.pause()
    raise AssertionError(f"never came: {what}")


def retry_while_transient(bench: RaftBench, step: Callable[[], None]) -> None:
    """Repeat a step until it stops raising ``Transient``, as the handover does."""
    last_error = [Transient("not tried")]

    def try_step() -> bool:
        try:
            step()
        except Transient as error:
            last_error[0] = error
            return False
        return True

    try:
        until(bench, "the step", try_step)
    except AssertionError:
        raise AssertionError(f"still not yet: {last_error[0]}") from last_error[0]


@contextlib.contextmanager
def write_in_background(write: Callable[[int], object], writers: int = 2) -> Iterator[None]:
    """Call ``write`` with 0, 1, 2 and so on from background threads, until the block exits."""
    stopped, numbers = threading.Event(), itertools.count()

    def write_until_stopped() -> None:
        while not stopped.is_set():
            write(next(numbers))

    with ThreadPoolExecutor(writers) as pool:
        futures = [pool.submit(write_until_stopped) for _ in range(writers)]
        try:
            yield
        finally:
            stopped.set()
        for future in futures:
            future.result()


def get_ids_by_address(view: RaftView) -> dict[str, str]:
    return {member.address: member.raft_id for member in view.members}


def get_roles_by_address(view: RaftView) -> dict[str, RaftRole]:
    return {member.address: member.role for member in view.members}


def find_agreed_leader(view: RaftView) -> str | None:
    """Return the leader's address, or ``None`` unless every responding node reports the same
    leader."""
    leader_ids = {report.leader for report in view.reports.values()}
    if len(leader_ids) != 1:
        return None
    address_by_id = {member.raft_id: member.address for member in view.members}
    return address_by_id.get(leader_ids.pop() or "")
