"""The entry point of the observer's child process."""

import argparse
import signal
import sys
from pathlib import Path

from awsstage.core.processes import die_with_parent


def main() -> int:
    """Observe the cluster until ``finish`` arrives on standard input. If standard input closes
    instead, exit without a result."""
    die_with_parent()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # on Ctrl-C, the parent stops this process
    parser = argparse.ArgumentParser(prog="quorumshift_rehearsal.observer")
    parser.add_argument("--instances", type=Path, required=True, help="the service's tasks")
    parser.add_argument("--no-etcd", action="store_true", help="poll GET /raft/status instead")
    parser.add_argument("--port", type=int, required=True, help="the port to poll on each member")
    parser.add_argument("--stock", default="", help="poll this type of server instead")
    parser.add_argument("--folder", type=Path, required=True, help="the rehearsal's folder")
    options = parser.parse_args()
    from quorumshift_rehearsal.credentials import load_credentials
    from quorumshift_rehearsal.observer.watch import run

    credentials = load_credentials(options.folder)
    return run(
        options.instances, options.port, credentials, etcd=not options.no_etcd, stock=options.stock
    )


if __name__ == "__main__":
    sys.exit(main())
