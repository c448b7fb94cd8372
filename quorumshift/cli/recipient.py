"""Gets the address that ``init`` subscribes to the notifications."""

from __future__ import annotations

import sys
import tomllib

from quorumshift.adopt.team_tables import insert_email
from quorumshift.cli.prompts import has_terminal
from quorumshift.cli.service import tell
from quorumshift.config.deployment import Notifications
from quorumshift.config.keys import get_key_fields, resolve_rule
from quorumshift.config.schema import ConfigSource, read_section
from quorumshift.domain.environments import is_protected
from quorumshift.domain.errors import InvalidConfiguration, InvalidRequest


def parse_email(text: str) -> str:
    """Return the address, which may be empty, if ``notifications.email`` accepts it. Raises
    ``InvalidRequest``."""
    tables = {"notifications": {"email": text}}
    check = resolve_rule(get_key_fields(Notifications)["email"]).check
    try:
        address: str = read_section(Notifications, "notifications", tables, ConfigSource("")).email
        if check:
            check(address)
    except (InvalidConfiguration, ValueError):
        raise InvalidRequest(
            f"{text!r} is not a single email address, such as on-call@example.com"
        ) from None
    return address


def add_recipient(draft: bytes, address: str | None) -> bytes:
    """Return a drafted configuration with the address. If there is none, and a production service
    needs one, ask for it in a terminal."""
    text = draft.decode()
    if address is None and has_terminal():
        is_production = is_protected(tomllib.loads(text)["environment"]["name"])
        address = _ask_for_email() if is_production else ""
    return insert_email(text, address).encode() if address else draft


def _ask_for_email() -> str:
    while True:
        print("Email address for alerts (or Enter to skip): ", end="", file=sys.stderr, flush=True)
        try:
            return parse_email(sys.stdin.readline().strip())
        except InvalidRequest as error:
            tell(f"{error}.")
