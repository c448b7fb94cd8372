"""``python -m quorumshift_rehearsal.players --url http://127.72.1.2:8080 --count 300``."""

import argparse
import signal
import sys

from awsstage.core.processes import die_with_parent
from quorumshift_rehearsal.players import (
    COMMANDS_PER_SECOND,
    RESPONSE_TIMEOUT_SECONDS,
    SESSION_SECONDS,
)


def main() -> int:
    """Run the players until ``finish SECONDS`` arrives on standard input, then read their commands
    back for at most that long. Exit quietly if standard input closes."""
    die_with_parent()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # on Ctrl-C, the rehearsal stops this process
    shortest, longest = SESSION_SECONDS
    parser = argparse.ArgumentParser(prog="quorumshift_rehearsal.players")
    parser.add_argument("--url", required=True, help="the service's URL, as http://host:port")
    parser.add_argument("--count", type=int, default=300, help="concurrent players (default 300)")
    parser.add_argument(
        "--pace", type=float, default=COMMANDS_PER_SECOND, help="total commands per second"
    )
    parser.add_argument(
        "--shortest", type=float, default=shortest, help="session length in seconds"
    )
    parser.add_argument("--longest", type=float, default=longest, help="session length in seconds")
    parser.add_argument(
        "--timeout",
        type=float,
        default=RESPONSE_TIMEOUT_SECONDS,
        help="response timeout in seconds",
    )
    options = parser.parse_args()
    from quorumshift_rehearsal.players.crowd import run

    session = (options.shortest, options.longest)
    return run(options.url, options.count, options.pace, session, options.timeout)


if __name__ == "__main__":
    sys.exit(main())
