"""``python -m awsstage.elb.balancer --address 127.72.1.2 --speed 60``."""

from awsstage.core.processes import die_with_parent

die_with_parent()

import argparse  # noqa: E402 # the parent's death must be watched before anything else
import asyncio  # noqa: E402 # as above
import gc  # noqa: E402 # as above
import signal  # noqa: E402 # as above

from awsstage.elb.balancer.core import serve  # noqa: E402 # as above


def main() -> None:
    """Serve until standard input is closed or SIGTERM arrives.

    Ctrl-C is ignored, because the parent process handles it: it drains first, then stops this one.
    """
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--address", required=True)
    parser.add_argument("--speed", type=float, required=True)
    arguments = parser.parse_args()
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    gc.collect()
    gc.freeze()
    gc.set_threshold(20_000, 20, 20)  # collect rarely, because each collection delays requests
    asyncio.run(serve(arguments.address, arguments.speed))


main()
