"""This release's version, and the features that each release's stacks support.

A stack reports its release in the response of its ``Observe`` function. Every command that changes
a service may already call that function, so an older IAM policy needs no new permission.

Here, *release* and *version* both mean a version of quorumshift itself.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

VERSION = "0.10.0"
"""The version of all three distributions."""
FORMAT = 3
"""The configuration format that this release writes. Formats 1 and 2 had no format key."""
UPGRADE = "upgrade the stacks first (docs/guides/upgrading.md)"


@dataclass(frozen=True, slots=True)
class StackRelease:
    """The release that a service's functions come from."""

    version: str
    request_keys: tuple[str, ...]
    """The keys that a request may have."""
    cannot: tuple[str, ...] = ()
    """The commands that would change the service, and that the functions would not finish."""

    @property
    def predates_table(self) -> bool:
        """Whether a guard of this release stores its state in the log, and not in DynamoDB."""
        return self.version.startswith(("0.1.", "0.2.", "0.3."))

    def describe_missing_feature(self, feature: str) -> str:
        """Return the error message for a feature that these stacks are too old to support."""
        return (
            f"the stacks run quorumshift {self.version}, which does not support {feature} (this "
            f"CLI is {VERSION}); {UPGRADE}"
        )

    def explain_unsupported_keys(self, request: Mapping[str, Any]) -> str:
        """Return an error message if these stacks don't support all the request's keys, or else an
        empty string."""
        unknown = ", ".join(key for key in request if key not in self.request_keys)
        if not unknown:
            return ""
        return f"{self.describe_missing_feature(f'{unknown} in a request')}, or omit that option"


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
ALWAYS_SUPPORTED_KEYS = frozenset(_FORMAT_1.request_keys)
"""The keys of a request that the stacks of every release take."""


def infer_early_release(response: Mapping[str, Any]) -> StackRelease:
    """Infer the release from an ``Observe`` response that's too old to include a version. Of the
    two such releases, only format 2 returns the ``overtaken`` key."""
    return _FORMAT_2 if "overtaken" in response else _FORMAT_1
