"""Asks for confirmation, and names the environment in the prompt and in previews.

Callers pass the installed name, which is empty if it's unknown. The configuration file's name is no
substitute, because the file may be another environment's.
"""

import sys

from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.domain.text import one_line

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


def ask_yes_no(question: str) -> bool:
    """Ask a question on the terminal, and return whether the answer is ``y`` or ``yes``."""
    print(one_line(question), end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def confirm(service: Service, question: str) -> bool:
    """Return whether the operator has passed ``--yes``, or else agrees at a prompt."""
    return service.options.yes or ask_yes_no(format_prompt(service.installed_environment, question))
