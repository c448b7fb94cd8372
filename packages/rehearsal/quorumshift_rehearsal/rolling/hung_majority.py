"""Makes most of the running nodes hang, and simulates an operator who follows the guard's
advice."""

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

_QUORUM_LOSS_SECONDS = 30.0
_FIRST_STATUS_SECONDS = 60.0
_STATUS_INTERVAL_SECONDS = 10.0
"""The operator's delays are in real time, like the guard's own waits."""
_ACCEPTED_COMMANDS = ("unlock", "resume")


def freeze_majority(world: World, ecs: EcsEngine, observer: Observer, victims: Victims) -> None:
    """Freeze the leader and just enough other voters to lose the quorum. ECS sees nothing wrong."""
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
        _QUORUM_LOSS_SECONDS,
    )


@contextlib.contextmanager
def simulate_operator(
    world: World,
    run_cli: Callable[..., subprocess.CompletedProcess[str]],
    run_in_thread: Callable[[Callable[[], None]], None],
) -> Iterator[None]:
    """Poll ``status`` during the ``with`` block, and run any ``unlock`` or ``resume`` it
    recommends.

    ``run_cli`` runs a quorumshift command. ``run_in_thread`` must record its action's failure.
    """
    finished = threading.Event()

    def follow_advice() -> None:
        pause = _FIRST_STATUS_SECONDS
        while not finished.wait(pause):
            pause = _STATUS_INTERVAL_SECONDS
            status = run_cli("status", "--output", "json")
            next_command = json.loads(status.stdout or "{}").get("nextCommand") or ""
            arguments = shlex.split(next_command)[1:]
            if arguments and arguments[0] in _ACCEPTED_COMMANDS:
                world.events.say(
                    "fault",
                    f"the operator runs the command that `status` recommends: {next_command}",
                )
                if (result := run_cli(*arguments, "--yes")).returncode:
                    raise RuntimeError(f"`{next_command}` failed: {result.stderr}")

    run_in_thread(follow_advice)
    try:
        yield
    finally:
        finished.set()
