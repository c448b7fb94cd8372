"""Makes the commands in a job or a notification work without a configuration file."""

import re

from quorumshift.domain.messages.guard import GUARD_COMMANDS

_QUOTED_COMMAND = re.compile(r"(?<=`)quorumshift [^`\n]+?(?=\\?`)")
"""In the job summary, a backslash precedes each backquote."""


def address_command(line: str, machine: str) -> str:
    """Add the service's name and Region, from its state machine's ARN, to a command that takes
    them. Any other line is returned unchanged."""
    words = line.split()
    takes_name = len(words) > 1 and words[0] == "quorumshift" and words[1] in GUARD_COMMANDS
    if not takes_name or {"--name", "--guard"} & set(words):
        return line
    _, _, _, region, _, _, name = machine.split(":")
    options, dashes, positional = line.partition(" -- ")
    return f"{options} --name {name.removesuffix('-deploy')} --region {region}{dashes}{positional}"


def address_quoted_commands(text: str, machine: str) -> str:
    """Apply :func:`address_command` to every backquoted command in ``text``."""
    return _QUOTED_COMMAND.sub(lambda match: address_command(match[0], machine), text)
