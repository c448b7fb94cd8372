"""What the value of a key in ``quorumshift.toml`` may be."""

from __future__ import annotations

import types
from collections.abc import Callable, Iterable
from dataclasses import MISSING, Field, dataclass, field, replace
from typing import Any

VARIABLE = r"[A-Za-z_][A-Za-z0-9_]*"
"""The name of an environment variable."""
_SECRET_NAME = r"[A-Za-z0-9/_+=.@!-]{1,512}"
SECRET = rf"{_SECRET_NAME}|arn:aws[a-z-]*:secretsmanager:[a-z0-9-]+:\d{{12}}:secret:{_SECRET_NAME}"
"""The name or the ARN of a secret."""
NAME = {
    "pattern": r"[a-z][a-z0-9-]{0,23}[a-z0-9]",
    "says": "2 to 25 of a-z, 0-9 and -, a letter first",
}
COMMAND = {
    "pattern": r"[^\x00]*",
    "says": "a word of the command, which no shell reads",
    "repeats": True,
}
PORT = {"least": 1, "most": 65535}
_PATH = r"/[A-Za-z0-9._~/:@+,;=%-]*(\?[A-Za-z0-9._~/:@+,;=&%-]+)?"
PATH = {"pattern": _PATH, "says": "a path that starts with /, with its query if it has one"}
OPTIONAL_PATH = {"pattern": f"|{_PATH}", "says": f"{PATH['says']}; or empty"}
TIME_ZONE = {"pattern": r"[A-Za-z0-9_+/-]{1,50}", "says": "a time zone"}
OPTIONAL_SECRET = {
    "pattern": f"|{SECRET}",
    "says": "the name or the ARN of a secret in Secrets Manager, or empty",
}


@dataclass(frozen=True, slots=True)
class KeyRule:
    """What a value may be."""

    least: float | None = None
    """The smallest number."""
    most: float | None = None
    """The largest number."""
    pattern: str | None = None
    """A regular expression that the whole text must match."""
    says: str | None = None
    """The same in words; for a number, if a later rule allows less than these limits."""
    numbers: bool = False
    """Whether a text may also be written as a number."""
    names: str | None = None
    """A regular expression for the names in a table."""
    repeats: bool = False
    """Whether a list may have the same item twice."""
    choices: Callable[[], Iterable[str]] | None = None
    """Returns the allowed words, if they are known only when a file is read."""


def rule_of(declared: Field[Any]) -> KeyRule:
    """Return the rule of a key, with its current choices."""
    rule: KeyRule = declared.metadata["rule"]
    return replace(rule, **one_of(rule.choices())) if rule.choices else rule


def key(default: Any = MISSING, **rule: Any) -> Any:
    """A dataclass field that stands for a key. Without a default the file must have the key."""
    metadata = {"rule": KeyRule(**rule)}
    if isinstance(default, dict):
        frozen = types.MappingProxyType(dict(default))
        return field(default_factory=lambda: frozen, metadata=metadata)
    return field(default=default, metadata=metadata)


def keyword(default: Any, **rule: Any) -> Any:
    """A :func:`key` that Python gives by name only. The released keys keep their positions."""
    return field(default=default, metadata={"rule": KeyRule(**rule)}, kw_only=True)


def one_of(allowed: Iterable[str]) -> dict[str, Any]:
    """The rule that the value is one of these words."""
    *others, last = allowed
    return {"pattern": "|".join(allowed), "says": f"{', '.join(others)} or {last}"}


# Values that a description may choose from; the first of each is the default.


LEARNERS, TRANSFER = OPTIONAL = ("learners", "transfer")
"""What a Raft of one's own may lack; by default it has both."""
CODEDEPLOY, ECS = ENGINES = ("codedeploy", "ecs")
"""Who replaces the tasks: AWS CodeDeploy, or Amazon ECS itself."""
X86_64, ARM64 = ARCHITECTURES = ("x86_64", "arm64")
DISCOVERIES = ("ecs", "postgres")
VERIFY_FULL, TLS_OFF = TLS = ("verify-full", "off")
"""Check certificate and name, or send everything unencrypted."""
ETCD_PORT, ETCD_PEER_PORT = 2379, 2380
"""The ports that etcd registered: for clients, and for other members."""
