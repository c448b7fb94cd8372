"""Identifies who registered a task definition revision, from its tags.

CloudFormation doesn't put its own ``aws:cloudformation`` tags on task definitions
(aws-cloudformation/cloudformation-coverage-roadmap, issue 2063), so the stack adds one.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

STACK_TAG = "quorumshift:image-tag"
"""Marks a revision that our stack registered. The value is ``service.image_tag``."""
COPY_TAG = "quorumshift:copy-of"
"""Marks a stack update's copy of the serving revision. The value is the original's number."""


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
        """Whether our stack registered it. Other tools copy the tags when they change the image."""
        return STACK_TAG in self.tags and self.image.endswith(f":{self.tags[STACK_TAG]}")


def revision_number(revision: str) -> int:
    """Return the number in an ARN or in ``family:revision``."""
    return int(revision.rpartition(":")[2])
