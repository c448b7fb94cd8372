"""Asks the questions of ``init`` that its options haven't answered."""

import re
import sys
from collections.abc import Callable

from quorumshift.cli.output import tell
from quorumshift.cli.prompts import has_terminal
from quorumshift.config.deployment import Notifications
from quorumshift.config.keys import get_key_fields, resolve_rule
from quorumshift.config.load_balancer import LoadBalancer
from quorumshift.config.schema import ConfigSource, read_section
from quorumshift.domain.errors import InvalidConfiguration, InvalidRequest
from quorumshift.domain.text import escape_control_characters


def ask(question: str, given: str | None, parse: Callable[[str], str]) -> str:
    """Return the option's parsed value. Without one, ask in a terminal until the answer is valid.
    An empty answer is the default. Raises ``InvalidRequest`` for an invalid option."""
    while given is None and has_terminal():
        print(escape_control_characters(f"{question}: "), end="", file=sys.stderr, flush=True)
        try:
            return parse(sys.stdin.readline().strip())
        except InvalidRequest as error:
            tell(f"{error}.")
    return parse(given or "")


def parse_environment(text: str) -> str:
    """Return the value for ``environment.name``."""
    if text.lower() not in ("", "production", "prod", "staging"):
        raise InvalidRequest(f"{text!r} is neither production nor staging")
    return "staging" if text.lower() == "staging" else "prod"


def parse_host(text: str) -> str:
    """Return the public hostname, or an empty string for a private service."""
    host = "" if text == "none" else text
    return _parse_key(LoadBalancer, "host", host, "a hostname, such as api.example.com")


def parse_vpc(text: str) -> str:
    """Return the VPC's ID, or an empty string for a new VPC."""
    if not re.fullmatch(r"|new|vpc-[0-9a-f]{8,17}", text):
        raise InvalidRequest(f"{text!r} is not a VPC's ID, such as vpc-0123abcd")
    return text.removeprefix("new")


def parse_email(text: str) -> str:
    """Return the address, which may be empty."""
    expected = "a single email address, such as on-call@example.com"
    return _parse_key(Notifications, "email", text, expected)


def _parse_key(table: type, key: str, text: str, expected: str) -> str:
    """Return the value if the configuration key accepts it. Raises ``InvalidRequest``."""
    check = resolve_rule(get_key_fields(table)[key]).check
    try:
        value: str = getattr(read_section(table, "t", {"t": {key: text}}, ConfigSource("")), key)
        if check:
            check(value)
    except InvalidConfiguration, ValueError:
        raise InvalidRequest(f"{text!r} is not {expected}") from None
    return value
