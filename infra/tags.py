"""Lets our tags give way to those that are known only when a CDK app is synthesized."""

from __future__ import annotations

import jsii
from aws_cdk import AspectPriority, Aspects, IAspect, Stack
from aws_cdk import aws_iam as iam
from constructs import IConstruct

from quorumshift.config.tags import other_spelling

_ABOVE_ANY_TAG = 1000
"""A removal counts only if its priority is at least that of the tag."""


def give_way(scope: IConstruct) -> None:
    """Remove each tag of ours that a role in ``scope`` would also get in another case."""
    after_tagging = AspectPriority.READONLY - 1
    Aspects.of(scope).add(_GiveWay(), priority=after_tagging)


@jsii.implements(IAspect)
class _GiveWay:
    def visit(self, node: IConstruct) -> None:
        if not isinstance(node, iam.CfnRole):
            return
        of_stack = Stack.of(node).tags
        keys = {*of_stack.tag_values(), *node.tags.tag_values()}
        for tags, key in ((of_stack, "service"), (of_stack, "environment"), (node.tags, "Name")):
            if other_spelling(key, keys):
                tags.remove_tag(key, _ABOVE_ANY_TAG)
