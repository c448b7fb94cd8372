"""The entry point of the command line."""

from __future__ import annotations

from quorumshift.cli.signals import answer_with, leave


def main() -> int:
    """Run the ``quorumshift`` console script.

    The signal handlers are installed first, so that Ctrl-C during the imports exits cleanly.
    """
    answer_with(leave)
    from quorumshift.cli.errors import tracebacks_made_safe
    from quorumshift.cli.main import main as command
    from quorumshift.cli.output import encode_everything

    encode_everything()
    tracebacks_made_safe()
    return command()
