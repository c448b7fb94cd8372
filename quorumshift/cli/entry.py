"""The entry point of the command line."""

from quorumshift.cli.signals import exit_immediately, install_signal_handler


def main() -> int:
    """Run the ``quorumshift`` console script.

    The signal handlers are installed first, so that Ctrl-C during the imports exits cleanly.
    """
    install_signal_handler(exit_immediately)
    from quorumshift.cli.errors import install_traceback_escaping
    from quorumshift.cli.main import main as command

    install_traceback_escaping()
    return command()
