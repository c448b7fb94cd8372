"""Declares the keys of ``quorumshift.toml``.

A table is a dataclass, and a key is a field that :func:`keyword` makes. The field has the key's
default, the rule for its value and the :class:`Effect` of an edit; the docstring below it becomes
docs/reference/configuration.md. A rule for several keys is in the function ``check`` of the
table's module. A server kind or an engine adds its keys and rules with :class:`ConfigExtension`.
"""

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

# Where a key takes one of these values, the first is usually its default.
LEARNERS, TRANSFER = OPTIONAL = ("learners", "transfer")
"""The capabilities that a server may lack (``raft.without``)."""
X86_64, ARM64 = ARCHITECTURES = ("x86_64", "arm64")
FROM_NODES, FROM_DATABASE = DISCOVERIES = ("ecs", "postgres")
"""Where the functions read the nodes' Raft ids (``discovery.kind``)."""
MANAGED, STATIC = "managed", "static"
"""Whether quorumshift changes the members (``cluster.membership``)."""
VERIFY_FULL, TLS_OFF = TLS = ("verify-full", "off")
"""The TLS modes: verify the certificate and hostname, or send everything unencrypted."""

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
    """The minimum of a number. It's enforced only together with ``most``, the maximum."""
    most: float | None = None
    pattern: str | None = None
    """A regular expression that the whole text must match."""
    allowed: str | None = None
    """The allowed values in words, for errors and the reference page."""
    choices: Callable[[], Iterable[str]] | None = None
    """Returns the allowed words, if they are known only when a file is read."""
    numbers: bool = False
    """Whether an integer is accepted in place of a string."""
    names: str | None = None
    """A regular expression for the names in a table."""
    repeats: bool = False
    """Whether a list may have the same item twice."""
    verbatim: bool = False
    """Whether the text goes to the user's own program, and so is neither trimmed nor limited."""
    any_spaces: bool = False
    """Whether to keep unusual spaces inside the string, as in a file name."""
    dates: bool = False
    """Whether an item may be a TOML date, and a single item may be written without a list."""
    lines: bool = False
    """Whether a string may be written as a list of its lines."""
    clean: Callable[[str], str] | None = None
    """Converts a string that the user typed or pasted to its canonical form."""
    check: Callable[[Any], object] | None = None
    """Raises ``ValueError`` for an invalid value. The message is printed after the key's name."""


class Layout(NamedTuple):
    """How an engine uses load balancers, hooks and alarms with one configuration."""

    is_blue_green: bool = False
    """Whether deployments shift traffic between two target groups. This is false for the guard,
    even if its service is behind a load balancer."""
    hooks_in_service: bool = False
    """Whether hooks and listener rules have been part of the ECS service since its creation."""
    brings_hooks: bool = False
    """Whether each deployment attaches our hooks to the service, because no stack does."""
    brought_alarms: list[str] | None = None
    """The alarms that each deployment adds to those of an adopted deployment group, or ``None`` if
    no group is adopted."""
    watched_alarms: list[str] | None = None
    """The alarms that each poll reads by name, or ``None`` if the engine lists them."""
    rule_groups: tuple[str, ...] = ()
    """The names of both target groups, if CodeDeploy uses an adopted listener. Other services may
    share that listener, so these names identify the service's rules."""
    minutes_after_handover: int = 0
    """How long the engine keeps the blue tasks running, and can roll back, once the votes have
    moved."""


class SecureSetup(NamedTuple):
    """How a server uses the secrets that ``raft.secure`` creates."""

    variables: tuple[str, ...] = ()
    """The variables in ``config.secure`` that its tasks get."""
    has_tls: bool = True
    contents: str = ""
    """What an application needs from the client secret, as a phrase."""
    commands: tuple[str, ...] = ()
    """Shell commands that connect, given that secret's JSON in ``$secret``. ``{endpoint}`` stands
    for the clients' address."""
    certificate_commands: tuple[str, ...] = ()
    """The same with ``raft.client_certificates``, where ``{key}`` is a key that the user may write.
    Only a server that has these gets client certificates."""


class ConfigExtension(NamedTuple):
    """What a server kind or an engine adds to the configuration. Keys are ``table.key``."""

    table: type[Any] | None = None
    """The dataclass of its own table, ``[raft.<name>]`` or ``[deployment.<name>]``. Its values are
    in ``raft.options`` or ``deployment.options``, and in the functions' settings."""
    exclusive: Mapping[str, str] = MappingProxyType({})
    """The keys of shared tables that are valid only with the servers or engines that list them
    here. Each maps to the reason that the error gives for any other server or engine."""
    defaults: Mapping[str, Any] = MappingProxyType({})
    """The defaults that this server or engine overrides in shared tables."""
    check: Callable[[Configuration, ConfigSource], None] = lambda *_: None
    """Checks the rules that involve several keys."""
    check_readable: Callable[[Raft, ConfigSource], None] = lambda *_: None
    """Checks only the settings that are needed to query the nodes."""
    plain_variables: tuple[str, ...] = ()
    """The server's environment variables that are named like secrets, but aren't secret."""
    layout: Callable[[Configuration], Layout] = lambda _: Layout()
    """Returns an engine's ``Layout`` for a configuration."""
    drafted: tuple[str, ...] = ()
    """The lines that ``init`` must add to ``[raft]`` for its file to be valid. ``NAME`` stands for
    ``service.name``."""
    drafted_if_managed: tuple[str, ...] = ()
    """The lines that ``init`` also adds if one service runs all nodes."""
    snapshots_need_setup: bool = False
    """Whether snapshots fail until the server is configured for them, so that ``init`` can't turn
    them on for a running service."""
    secure: SecureSetup = SecureSetup()
    """What ``raft.secure`` gives this server, if ``exclusive`` lists that key."""


class UnsetList(tuple[str, ...]):
    """An empty default that ``config.checked`` can tell apart, by identity, from an explicit
    ``()``."""


class UnsetInt(int):
    """A default that ``config.checked`` can tell apart, by identity, from an equal number. Python
    shares one object between equal small numbers, which go up to 1,024 in Python 3.15."""


def key(default: Any = MISSING, *, effect: Effect | None = None, **rule: Any) -> Any:
    """Return the dataclass field for a key, which is required unless it has a default.

    ``rule`` holds the arguments for :class:`KeyRule`. It also has ``in_task=True`` if a checked or
    fixed key reaches the task definition, as every ``NEXT_DEPLOYMENT`` key does.
    """
    in_task = rule.pop("in_task", effect is NEXT_DEPLOYMENT)
    metadata = {"rule": KeyRule(**rule), "effect": effect, "in_task": in_task}
    if isinstance(default, dict):
        read_only_default = MappingProxyType(dict(default))
        return field(default_factory=lambda: read_only_default, metadata=metadata)
    return field(default=default, metadata=metadata)


def keyword(default: Any, **rule: Any) -> Any:
    """Declare a key as a keyword-only field, so that adding it doesn't shift the positional
    parameters of a table's public constructor."""
    key_field = key(default, **rule)
    key_field.kw_only = True
    return key_field


def get_key_fields(table: Any) -> dict[str, Field[Any]]:
    """Return the fields of a table, or of its class, that were declared as keys, by name."""
    return {
        key_field.name: key_field for key_field in fields(table) if "rule" in key_field.metadata
    }


def resolve_rule(key_field: Field[Any]) -> KeyRule:
    """Return a key's rule, with its ``choices`` callback resolved to a pattern and a
    description."""
    rule: KeyRule = key_field.metadata["rule"]
    return rule._replace(**one_of(rule.choices())) if rule.choices else rule


def one_of(words: Iterable[str]) -> dict[str, Any]:
    """Return the :class:`KeyRule` arguments that accept only these words."""
    *others, last = words
    return {"pattern": "|".join((*others, last)), "allowed": f"{', '.join(others)} or {last}"}


def normalize_host(text: str) -> str:
    """Return a DNS name in lower case, without a trailing dot."""
    return text.lower().removesuffix(".") or text  # a lone dot mustn't turn into an unset key


def check_secret(secret: str) -> None:
    """Raise ``ValueError`` if this name or ARN of a secret would fail later.

    AWS reads a name that ends like an ARN as an ARN (AWS Secrets Manager User Guide, "Finding a
    secret from a partial ARN"), and access to an ARN without its suffix cannot be granted.
    """
    is_arn = secret.startswith("arn:")
    has_suffix = re.search(r"-[A-Za-z0-9]{6}$", secret)
    if "rds!" in secret:  # the name prefix of the secrets that Amazon RDS manages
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
