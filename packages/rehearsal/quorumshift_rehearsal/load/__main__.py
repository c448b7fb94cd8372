"""``python -m quorumshift_rehearsal.load --url http://127.72.1.2:8080 --rate 200``."""

import argparse
import signal
import sys
from pathlib import Path

from awsstage.core.processes import die_with_parent
from quorumshift_rehearsal.counting.protocols import KV, OWN
from quorumshift_rehearsal.stock import NAMES


def main() -> int:
    """Generate load until ``finish SECONDS`` arrives on standard input, then read the writes back
    for at most that long. Exit quietly if standard input closes."""
    die_with_parent()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # on Ctrl-C, the rehearsal stops this process
    parser = argparse.ArgumentParser(prog="quorumshift_rehearsal.load")
    parser.add_argument("--url", required=True, help="the service's URL, as http://host:port")
    parser.add_argument("--rate", type=int, default=200, help="requests per second (default 200)")
    parser.add_argument(
        "--writes", type=int, default=50, help="the percentage of writes (default 50)"
    )
    parser.add_argument(
        "--protocol", default=KV, help="kv (default), etcd, get, own or a server's name"
    )
    parser.add_argument("--path", default="", help="the path that the get protocol requests")
    parser.add_argument("--write", default="", help="the own protocol's request for a write")
    parser.add_argument("--read", default="", help="the own protocol's request for a read")
    parser.add_argument("--instances", type=Path, help="the simulator's task list")
    parser.add_argument("--first", default="", help="the image digest of version 1")
    parser.add_argument(
        "--overwrites", default="no", help="set to yes to also overwrite a few keys"
    )
    parser.add_argument(
        "--hosts", type=Path, help="the simulator's DNS, if there is no load balancer"
    )
    parser.add_argument("--names", default="", help="the nodes' DNS names, comma-separated")
    parser.add_argument("--folder", type=Path, required=True, help="the rehearsal's folder")
    options = parser.parse_args()
    from quorumshift_rehearsal.credentials import load_credentials
    from quorumshift_rehearsal.load.generator import ServiceOptions, run
    from quorumshift_rehearsal.load.own import OwnGenerator
    from quorumshift_rehearsal.load.stock import StockGenerator

    service = ServiceOptions(
        options.protocol,
        options.path,
        options.instances,
        options.first,
        options.overwrites == "yes",
        options.hosts,
        tuple(options.names.split(",")),
        load_credentials(options.folder),
        options.write,
        options.read,
    )
    generators = {OWN: OwnGenerator, **dict.fromkeys(NAMES, StockGenerator)}
    return run(options.url, options.rate, options.writes, service, generators.get(options.protocol))


if __name__ == "__main__":
    sys.exit(main())
