"""Records in a tag which parts of auto scaling were already suspended before a deployment."""

from collections.abc import Mapping
from dataclasses import dataclass

from quorumshift.domain.serialization import read_fields

TAG = "quorumshift:suspended:"
"""The prefix of a suspension's tag key. The deployment's id follows."""
SUSPENSIONS = (
    "DynamicScalingInSuspended",
    "DynamicScalingOutSuspended",
    "ScheduledScalingSuspended",
)
"""The three parts of ``SuspendedState`` in Application Auto Scaling."""
_LETTERS = dict(zip("ios", SUSPENSIONS, strict=True))
_BEFORE = "before:"


@dataclass(frozen=True, slots=True)
class Suspension:
    """Records which parts of auto scaling were suspended (``before``) when ``deployment`` suspended
    all of them.

    A tag on the scalable target holds the record, so that anyone who finds scaling suspended can
    resume it. Each deployment has its own tag: AWS removes a tag whatever its value, and a removal
    may arrive after the next deployment has started.
    """

    deployment: str
    before: frozenset[str] = frozenset()

    def format_tag_key(self) -> str:
        """The key of the tag: ``quorumshift:suspended:d-ABC123``."""
        return TAG + self.deployment

    def format_tag_value(self) -> str:
        """The value of the tag: ``before:is``, with a letter each for in, out and scheduled."""
        return _BEFORE + "".join(letter for letter, name in _LETTERS.items() if name in self.before)

    def find_still_suspended(self, suspended_now: frozenset[str]) -> frozenset[str]:
        """Return the parts of auto scaling to leave suspended after the deployment: those that were
        suspended before it, and that nobody has resumed since."""
        return self.before & suspended_now


def parse_suspensions(tags: Mapping[str, str]) -> dict[str, Suspension]:
    """Parse the records among a target's tags, by deployment. Malformed ones are skipped."""
    suspensions = {}
    for key, text in tags.items():
        deployment = key.removeprefix(TAG)
        fields = read_fields(text, before="[ios]*")
        if key.startswith(TAG) and fields:
            before = frozenset(_LETTERS[letter] for letter in fields["before"])
            suspensions[deployment] = Suspension(deployment, before)
    return suspensions


def list_suspended_parts(state: Mapping[str, object]) -> frozenset[str]:
    """Return the names of the flags that are set in a ``SuspendedState``."""
    return frozenset(name for name in SUSPENSIONS if state.get(name))
