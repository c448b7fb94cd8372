"""Removes our tags where they conflict with those of a user's own CDK app.

IAM rejects tag keys that differ only in case, and the app's tags are known only during synthesis.
"""

import jsii
from aws_cdk import AspectPriority, Aspects, IAspect, Stack
from aws_cdk import aws_iam as iam
from constructs import IConstruct

from quorumshift.config.tags import find_case_conflict

_REMOVAL_PRIORITY = 1000
"""A removal counts only if its priority is at least that of the tag."""


def remove_conflicting_tags(scope: IConstruct) -> None:
    """Add an aspect that removes any of our tags whose key differs only in case from another tag on
    an IAM role in ``scope``."""
    after_tagging = AspectPriority.READONLY - 1
    Aspects.of(scope).add(_ConflictingTagRemover(), priority=after_tagging)


@jsii.implements(IAspect)
class _ConflictingTagRemover:
    def visit(self, node: IConstruct) -> None:
        """Remove our conflicting tags from a role, and from the stack whose tags the role
        inherits."""
        if not isinstance(node, iam.CfnRole):
            return
        stack_tags = Stack.of(node).tags
        keys = {*stack_tags.tag_values(), *node.tags.tag_values()}
        for tags, key in (
            (stack_tags, "service"),
            (stack_tags, "environment"),
            (node.tags, "Name"),
        ):
            if find_case_conflict(key, keys):
                tags.remove_tag(key, _REMOVAL_PRIORITY)
