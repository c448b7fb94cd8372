"""Checks that a confirmation prompt can be shown, and names the environment in it and in previews.

Callers pass the installed name, which is empty if it's unknown. The configuration file's name is no
substitute, because the file may be another environment's.
"""

import sys

from quorumshift.cli.service import tell

NO_TERMINAL = "cannot ask for confirmation without a terminal; add --yes to skip the prompt"


def has_terminal() -> bool:
    """Whether someone can see a prompt and answer it."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def show_environment(environment: str) -> None:
    """Print the first line of a preview, if the environment is known."""
    if environment:
        tell(f"Environment: {environment}")


def format_prompt(environment: str, question: str) -> str:
    """Return a prompt such as ``[prod] Start this deployment? [y/N]``. It repeats the environment,
    because a long preview scrolls off the screen."""
    prefix = f"[{environment}] " if environment else ""
    return f"{prefix}{question} [y/N] "
