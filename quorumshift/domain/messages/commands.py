"""Makes the commands in a job or a notification work without a configuration file."""

import re

from quorumshift.domain.messages.guard import GUARD_COMMANDS

_QUOTED_COMMAND = re.compile(r"(?<=`)quorumshift [^`\n]+?(?=\\?`)")
"""In the job summary, a backslash precedes each backquote."""


def address_command(line: str, machine: str) -> str:
    """Add the service's name and Region, from its state machine's ARN, to a command that takes
    them. Any other line is returned unchanged."""
    return _add_name(line, *_parse_machine(machine)) if _needs_name(line) else line


def address_quoted_commands(text: str, machine: str) -> str:
    """Apply :func:`address_command` to every backquoted command in ``text``."""
    return _QUOTED_COMMAND.sub(lambda match: address_command(match[0], machine), text)


def add_name_to_commands(text: str, name: str, region: str) -> str:
    """Like :func:`address_quoted_commands`, for a caller that has the name and the Region."""
    return _QUOTED_COMMAND.sub(
        lambda match: _add_name(match[0], name, region) if _needs_name(match[0]) else match[0], text
    )


def _needs_name(line: str) -> bool:
    words = line.split()
    takes_name = len(words) > 1 and words[0] == "quorumshift" and words[1] in GUARD_COMMANDS
    return takes_name and not {"--name", "--guard"} & set(words)


def _parse_machine(machine: str) -> tuple[str, str]:
    _, _, _, region, _, _, name = machine.split(":")
    return name.removesuffix("-deploy"), region


def _add_name(line: str, name: str, region: str) -> str:
    options, dashes, positional = line.partition(" -- ")
    return f"{options} --name {name} --region {region}{dashes}{positional}"
