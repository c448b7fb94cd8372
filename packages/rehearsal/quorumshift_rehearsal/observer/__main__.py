"""``python -m quorumshift_rehearsal.observer --instances FILE``."""

from __future__ import annotations

import argparse
import signal
import sys
from pathlib import Path

from awsstage.core.processes import die_with_parent


def main() -> int:
    """Run until ``finish`` comes by standard input; ends quietly when that is closed."""
    die_with_parent()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C: the rehearsal ends us in its own order
    parser = argparse.ArgumentParser(prog="quorumshift_rehearsal.observer")
    parser.add_argument("--instances", type=Path, required=True, help="the service's tasks")
    parser.add_argument("--no-etcd", action="store_true", help="poll GET /raft/status instead")
    parser.add_argument("--port", type=int, required=True, help="the port to poll on each member")
    parser.add_argument("--stock", default="", help="poll this type of server instead")
    options = parser.parse_args()
    from quorumshift_rehearsal.observer.watch import run

    return run(options.instances, options.port, etcd=not options.no_etcd, stock=options.stock)


if __name__ == "__main__":
    sys.exit(main())
