"""This release, and what the stacks of each release understand.

A stack reports itself in the answer of its function ``Observe``, which every command that changes
a service may call anyway. So a policy that was written for an earlier release needs no new action.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

VERSION = "0.7.0"
"""The version of all three distributions."""
FORMAT = 3
"""The configuration format that this release writes. Formats 1 and 2 had no format key."""
UPGRADE = "upgrade the stacks first (docs/reference/upgrading.md)"


@dataclass(frozen=True, slots=True)
class StackRelease:
    """The release that a service's functions come from."""

    version: str
    """Its number."""
    request_keys: tuple[str, ...]
    """The keys that a request may have."""
    cannot: tuple[str, ...] = ()
    """The commands that would change the service, and that the functions would not finish."""

    @property
    def predates_table(self) -> bool:
        """Whether a guard of this release keeps its state in the log."""
        return self.version.startswith(("0.1.", "0.2.", "0.3."))

    def lacks(self, what: str) -> str:
        """Return the message for a command that needs ``what`` of these stacks."""
        return (
            f"the stacks run quorumshift {self.version}, which does not support {what} (this CLI "
            f"is {VERSION}); {UPGRADE}"
        )

    def refusal(self, request: Mapping[str, Any]) -> str:
        """Return why these stacks cannot take the request; empty: they can."""
        unknown = ", ".join(key for key in request if key not in self.request_keys)
        return unknown and f"{self.lacks(f'{unknown} in a request')}, or omit that option"


_FORMAT_1 = StackRelease(
    "0.1.0 (format 1)",
    (
        *("source", "image", "taskDefinition", "description", "deploymentConfig", "initiator"),
        "whenBusy",
    ),
    cannot=("replace",),
)
_FORMAT_2 = StackRelease(
    "0.1.0 (format 2)",
    (
        *_FORMAT_1.request_keys,
        *("ignoreAlarms", "irreversible", "approval", "overrideFreeze", "skipSnapshot"),
    ),
)
ALWAYS_KNOWN = frozenset(_FORMAT_1.request_keys)
"""The keys of a request that the stacks of every release take."""


def unnumbered(answer: Mapping[str, Any]) -> StackRelease:
    """Return the release of an ``Observe`` that does not name it, from the keys of its answer."""
    return _FORMAT_2 if "overtaken" in answer else _FORMAT_1
