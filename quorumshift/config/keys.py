"""Declares the keys of ``quorumshift.toml``.

A table is a dataclass, and a key is a field that :func:`keyword` makes. The field has the key's
default, the rule for its value and the :class:`Effect` of an edit; the docstring below it becomes
docs/reference/configuration.md. A rule for several keys is in the function ``check`` of the
table's module. A server kind or an engine adds its keys and rules with :class:`ConfigExtension`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import MISSING, Field, field, fields
from enum import StrEnum
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.raft import Raft
    from quorumshift.config.schema import ConfigSource

# Of each choice, the first word is the default.
LEARNERS, TRANSFER = OPTIONAL = ("learners", "transfer")
"""The capabilities that a server may lack (``raft.without``)."""
X86_64, ARM64 = ARCHITECTURES = ("x86_64", "arm64")
FROM_NODES, FROM_DATABASE = DISCOVERIES = ("ecs", "postgres")
"""Where the functions read the nodes' Raft ids (``discovery.kind``)."""
MANAGED, STATIC = MEMBERSHIPS = ("managed", "static")
"""Whether quorumshift changes the members (``cluster.membership``)."""
VERIFY_FULL, TLS_OFF = TLS = ("verify-full", "off")
"""Check certificate and name, or send everything unencrypted."""

VARIABLE = r"[A-Za-z_][A-Za-z0-9_]*"
"""The name of an environment variable."""
_SECRET_NAME = r"[A-Za-z0-9/_+=.@!-]{1,512}"
SECRET = rf"{_SECRET_NAME}|arn:aws[a-z-]*:secretsmanager:[a-z0-9-]+:\d{{12}}:secret:{_SECRET_NAME}"
"""The name or the ARN of a secret."""
PEER_PORT = 2380
PORT = {"least": 1, "most": 65535}
_PATH = r"/[A-Za-z0-9._~/:@+,;=%-]*(\?[A-Za-z0-9._~/:@+,;=&%-]+)?"
PATH = {"pattern": _PATH, "allowed": "a path that starts with /, with an optional query string"}
COMMAND = {
    "pattern": r"[^\x00]*",
    "allowed": "one of the command's arguments, with no shell expansion",
    "repeats": True,
    "verbatim": True,
}
OPTIONAL_PATH = {"pattern": f"|{_PATH}", "allowed": f"{PATH['allowed']}, or empty"}


class Effect(StrEnum):
    """What a stack update does to a running service after you edit a key.

    ``quorumshift.updates`` enforces the last two, and ``tests/infra/test_key_effects.py`` compares
    each key's effect with the resources that it changes.
    """

    SAFE = "safe"
    """The edit applies at once, and changes nothing that the running tasks depend on."""
    NEXT_DEPLOYMENT = "next deployment"
    """The edit registers a task definition revision, which runs once you deploy it."""
    CHECKED = "checked"
    """The update is checked against the serving tasks, and refused if it would harm them."""
    FIXED = "fixed"
    """The value is fixed when the service is created, so the update is refused."""


SAFE = Effect.SAFE
NEXT_DEPLOYMENT = Effect.NEXT_DEPLOYMENT
CHECKED = Effect.CHECKED
FIXED = Effect.FIXED


class KeyRule(NamedTuple):
    """The rule for a key's value, or for each item of a list or table."""

    least: float | None = None
    most: float | None = None
    pattern: str | None = None
    """A regular expression that the whole text must match."""
    allowed: str | None = None
    """The allowed values in words, for errors and the reference page."""
    choices: Callable[[], Iterable[str]] | None = None
    """Returns the allowed words, if they are known only when a file is read."""
    numbers: bool = False
    """Whether a text may also be written as a number."""
    names: str | None = None
    """A regular expression for the names in a table."""
    repeats: bool = False
    """Whether a list may have the same item twice."""
    verbatim: bool = False
    """Whether the text goes to the user's own program, and so is neither trimmed nor limited."""
    any_spaces: bool = False
    """Whether unusual spaces inside the text are part of it, as in the name of a file."""
    dates: bool = False
    """Whether an item may be a date of TOML, and a single item needs no list."""
    lines: bool = False
    """Whether a text may be written as a list of its lines."""
    clean: Callable[[str], str] | None = None
    """Returns the canonical form of a text, as it was typed or pasted."""
    check: Callable[[Any], object] | None = None
    """Raises ``ValueError`` with the rest of a sentence that begins with the key."""


class Layout(NamedTuple):
    """What follows from the engine for one configuration."""

    has_load_balancer: bool = False
    """Whether deployments use a load balancer, with two listeners and two target groups."""
    hooks_in_service: bool = False
    """Whether hooks and listener rules have been part of the ECS service since its creation."""
    brings_hooks: bool = False
    """Whether each deployment gives the service our hooks, because no stack does."""
    brought_alarms: list[str] | None = None
    """The alarms that each deployment adds to those of an adopted deployment group. ``None``:
    there is no such group."""
    watched_alarms: list[str] | None = None
    """The alarms that the polls read by name. ``None``: the engine lists them."""
    rule_groups: tuple[str, ...] = ()
    """The names of both target groups, if CodeDeploy uses an adopted listener. Other services may
    share that listener, so these names identify the service's rules."""


class ConfigExtension(NamedTuple):
    """What a server kind or an engine adds to the configuration. Keys are ``table.key``."""

    table: type[Any] | None = None
    """The dataclass of its own table, ``[raft.<name>]`` or ``[deployment.<name>]``. Its values are
    in ``raft.options`` or ``deployment.options``, and in the functions' settings."""
    exclusive: Mapping[str, str] = MappingProxyType({})
    """Key of a shared table → why it is refused with a kind or engine that does not list it."""
    defaults: Mapping[str, Any] = MappingProxyType({})
    """Key of a shared table → its value if the file does not have it."""
    check: Callable[[Configuration, ConfigSource], None] = lambda *_: None
    """Checks its rules for several keys together."""
    check_readable: Callable[[Raft, ConfigSource], None] = lambda *_: None
    """Checks the rules without which the nodes cannot even be queried."""
    plain_variables: tuple[str, ...] = ()
    """The server's environment variables that are named like secrets, and are none."""
    layout: Callable[[Configuration], Layout] = lambda _: Layout()
    """Returns what follows from an engine."""
    upgrade: Callable[[dict[str, Any], ConfigSource], Iterable[str]] = lambda *_: ()
    """Adapts the tables of a file without a format to an engine's rules, and yields warnings."""
    drafted: tuple[str, ...] = ()
    """Lines of ``[raft]`` without which no draft loads. ``NAME`` stands for ``service.name``."""
    drafted_if_managed: tuple[str, ...] = ()
    """More of them, where one service runs all nodes."""


class Unsaid(tuple[str, ...]):
    """An empty list as a default, which ``checked`` can tell from an empty list that was given."""


def key(default: Any = MISSING, *, effect: Effect | None = None, **rule: Any) -> Any:
    """Declare a key; ``rule`` has fields of :class:`KeyRule`. Without a default it is required."""
    metadata = {"rule": KeyRule(**rule), "effect": effect}
    if isinstance(default, dict):
        frozen = MappingProxyType(dict(default))
        return field(default_factory=lambda: frozen, metadata=metadata)
    return field(default=default, metadata=metadata)


def keyword(default: Any, **rule: Any) -> Any:
    """Declare a key that Python gives by name only, so that released keys keep their positions."""
    declared = key(default, **rule)
    declared.kw_only = True
    return declared


def keys_of(table: Any) -> dict[str, Field[Any]]:
    """Return the keys of a table or its class, by name."""
    return {one.name: one for one in fields(table) if "rule" in one.metadata}


def rule_of(declared: Field[Any]) -> KeyRule:
    """Return the rule of a key, with its current choices."""
    rule: KeyRule = declared.metadata["rule"]
    return rule._replace(**one_of(rule.choices())) if rule.choices else rule


def one_of(words: Iterable[str]) -> dict[str, Any]:
    """Return the rule that the value is one of these words."""
    *others, last = words
    return {"pattern": "|".join((*others, last)), "allowed": f"{', '.join(others)} or {last}"}


def clean_host(text: str) -> str:
    """Return a DNS name in small letters, and without the root's dot."""
    return text.lower().removesuffix(".") or text


def check_secret(secret: str) -> None:
    """Raise ``ValueError`` if this name or ARN of a secret would fail later.

    AWS reads a name that ends like an ARN as an ARN (AWS Secrets Manager User Guide, "Finding a
    secret from a partial ARN"), and access to an ARN without its end cannot be granted.
    """
    is_arn, has_suffix = secret.startswith("arn:"), re.search(r"-[A-Za-z0-9]{6}$", secret)
    if "rds!" in secret:  # how the names of the secrets that Amazon RDS manages begin
        raise ValueError(
            "cannot be an RDS-managed secret. RDS rotates the password every seven days, and "
            "running tasks would keep the old one. Create a separate secret"
        )
    if is_arn and not has_suffix:
        raise ValueError(
            "is a partial ARN. Use the complete ARN, which ends in a hyphen and six characters, or "
            f'just the name "{secret.rpartition(":")[2]}"'
        )
    if has_suffix and not is_arn:
        raise ValueError(
            f'must be the secret\'s complete ARN. The name "{secret}" ends in a hyphen and six '
            "characters, which AWS would mistake for an ARN suffix"
        )


OPTIONAL_SECRET = {
    "pattern": f"|{SECRET}",
    "allowed": "the name or ARN of a secret in Secrets Manager, or empty",
    "check": check_secret,
}
