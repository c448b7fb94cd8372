"""Identifies who registered a task definition revision.

The stack records the ARN of its revision in a second task definition, the *stack record*, which
never runs. Only CloudFormation writes to that family. So the latest active record names the stack's
current revision, even after a failed update, and the earlier records name its earlier revisions.
Unlike a stack output, a record can be read with a permission that every caller already has.
"""

from collections.abc import Mapping
from dataclasses import dataclass

STACK_TAG = "quorumshift:image-tag"
"""Marks a revision that our stack registered. The value is ``service.image_tag``."""
COPY_TAG = "quorumshift:copy-of"
"""Marks a stack update's copy of the serving revision. The value is the original's number."""
RECORD_LABEL = "quorumshift.stack-revision"
"""The Docker label in a stack record that holds the ARN. A tag would be updated in place."""
SETTINGS_LABEL = "quorumshift.task-settings"
"""The Docker label in a stack record that holds the hashes of the task settings, as JSON."""
PIN_LABEL = "quorumshift.pinned"
"""Marks a container whose image the guard pinned. The value is ``original reference@digest``."""
_MAX_FAMILY_LENGTH = 255


@dataclass(frozen=True, slots=True)
class TaggedRevision:
    """A revision's ARN, the image of the service's container, and the revision's tags."""

    arn: str
    image: str
    tags: Mapping[str, str]

    @property
    def number(self) -> int:
        """The revision number."""
        return revision_number(self.arn)

    @property
    def is_from_stack(self) -> bool:
        """Whether our stack registered this revision. The image must match ``STACK_TAG``, because
        other tools copy the tags when they register a revision with a new image."""
        return STACK_TAG in self.tags and self.image.endswith(f":{self.tags[STACK_TAG]}")


def revision_number(revision: str) -> int:
    """Return the number in an ARN or in ``family:revision``."""
    return int(revision.rpartition(":")[2])


def name_record_family(family: str) -> str:
    """Return the family of a service's stack records."""
    return f"stack-record-{family}"[:_MAX_FAMILY_LENGTH]
