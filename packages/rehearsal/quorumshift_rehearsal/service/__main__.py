"""One task of the sample service: ``python -m quorumshift_rehearsal.service``."""

from __future__ import annotations

import importlib
import logging
import sys

from awsstage.core.processes import die_with_parent


def main(module: str = "quorumshift_rehearsal.service.task") -> int:
    """Call ``run`` of the module, until SIGTERM. Returns the exit code of the task."""
    die_with_parent()
    logging.basicConfig(stream=sys.stdout, level=logging.INFO, format="%(message)s")
    # Imported only now: should the parent be gone already, nothing more is loaded.
    from quorumshift_rehearsal.service.node import InvalidNode, read_node

    try:
        node = read_node()
    except InvalidNode as error:
        print(error, file=sys.stderr, flush=True)
        return 2
    if node.behaviour == "exit":
        print(f"version {node.version}: simulated crash at startup", file=sys.stderr, flush=True)
        return 1
    return importlib.import_module(module).run(node)


if __name__ == "__main__":
    sys.exit(main())
