"""Runs the default rehearsal, and suspends a follower for a few seconds during the traffic shift.

It prints the result as JSON. It needs its own process, because it starts a simulated AWS.
"""

import signal
import threading

from quorumshift.cli.main import build_parser
from quorumshift_rehearsal.command.arguments import resolve_common_options
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.views.outcome import as_json

STALL_SECONDS = 6


def stall_a_follower(rehearsal):
    members = rehearsal.observer.snapshot().members
    followers = {
        member.address for member in members if member.standing == "voter" and not member.is_leader
    }
    task = next(
        candidate.arn for candidate in rehearsal.ecs.tasks() if candidate.address in followers
    )
    rehearsal.ecs.kill(task, signal.SIGSTOP)
    threading.Timer(STALL_SECONDS, rehearsal.ecs.kill, (task, signal.SIGCONT)).start()


def main():
    options = Options(**resolve_common_options(build_parser().parse_args(["rehearse"])), fault=None)
    with Rehearsal(options) as rehearsal:

        def at_the_first_step(event):
            if event.text == "AllowTraffic started":
                stall_a_follower(rehearsal)

        rehearsal.world.events.listen(at_the_first_step)
        print(as_json(rehearsal.run()))


if __name__ == "__main__":
    main()
