"""Makes most nodes of the running version hang, and has the operator do as the guard advises."""

from __future__ import annotations

import contextlib
import json
import shlex
import subprocess
import threading
from collections.abc import Callable, Iterator

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from quorumshift.domain.cluster.observation import quorum
from quorumshift_rehearsal.faults.victims import Victims
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.rolling.late_failure import HANG
from quorumshift_rehearsal.waiting import wait_for

_SEEN_SECONDS = 30.0
_REACTS_SECONDS, _LOOKS_SECONDS = 60.0, 10.0
"""Real seconds until the operator's first look at ``status``, and between two. The guard's own
waits are real too."""
_FOLLOWED = ("unlock", "resume")


def freeze_majority(world: World, ecs: EcsEngine, observer: Observer, victims: Victims) -> None:
    """The leader and so many others hang that no quorum is left. ECS sees nothing wrong."""
    leader = victims.leader()
    voters = sorted(victims.voters(), key=lambda address: address != leader)
    hung = voters[: len(voters) - quorum(len(voters)) + 1]
    world.events.say("fault", f"{', '.join(hung)} hang and quorum is lost; version 2 has the fix")
    for address in hung:
        ecs.signal_server(ecs.task_at(address), HANG)
    wait_for(
        world,
        lambda: not observer.snapshot().has_quorum,
        "the cluster to lose quorum",
        _SEEN_SECONDS,
    )


@contextlib.contextmanager
def operator(
    world: World,
    command: Callable[..., subprocess.CompletedProcess[str]],
    start: Callable[[Callable[[], None]], None],
) -> Iterator[None]:
    """Until this is left, somebody types what ``status`` says. ``command``: runs quorumshift.
    ``start``: runs an action in a thread, and keeps its failure."""
    over = threading.Event()

    def attend() -> None:
        pause = _REACTS_SECONDS
        while not over.wait(pause):
            pause, shown = _LOOKS_SECONDS, command("status", "--output", "json")
            advised = json.loads(shown.stdout or "{}").get("nextCommand") or ""
            if (words := shlex.split(advised)[1:]) and words[0] in _FOLLOWED:
                world.events.say(
                    "fault", f"the operator runs the command that `status` recommends: {advised}"
                )
                if (said := command(*words, "--yes")).returncode:
                    raise RuntimeError(f"`{advised}` failed: {said.stderr}")

    start(attend)
    try:
        yield
    finally:
        over.set()
