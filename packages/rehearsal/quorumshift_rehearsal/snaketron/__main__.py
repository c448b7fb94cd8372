"""One task of the sample SnakeTron: ``python -m quorumshift_rehearsal.snaketron``."""

import logging
import sys

from awsstage.core.processes import die_with_parent


def main() -> int:
    """Run until SIGTERM. Returns the exit code of the task."""
    die_with_parent()
    logging.basicConfig(stream=sys.stdout, level=logging.INFO, format="%(message)s")
    # Import late, so that nothing more is loaded if the parent has already exited.
    from quorumshift_rehearsal.service.node import InvalidNode
    from quorumshift_rehearsal.snaketron.settings import read_settings

    try:
        settings = read_settings()
    except InvalidNode as error:
        print(error, file=sys.stderr, flush=True)
        return 2
    node = settings.node
    if node.behaviour == "exit":
        print(f"version {node.version}: simulated crash at startup", file=sys.stderr, flush=True)
        return 1
    from quorumshift_rehearsal.snaketron.task import run

    return run(settings)


if __name__ == "__main__":
    sys.exit(main())
