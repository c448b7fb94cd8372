"""Chooses the tags for an update of a stack that someone else may have tagged.

An update replaces all of a stack's tags, and CloudFormation applies a new set of tags by updating
every resource. That resets the listeners' weights, and can redeploy the ECS service. The stacks'
own checks prevent this only if the template changes too, so ``install`` leaves the tags alone
unless the configuration changes them.
"""

from collections.abc import Mapping

from quorumshift.adapters.aws.installed_services import parse_deployment_template
from quorumshift.config.effects import read_checked_keys
from quorumshift.config.tags import build_stack_tags, find_case_conflict
from quorumshift.install.service_stacks import InstalledStack

Tags = Mapping[str, str]


def read_configured_tags(stack: InstalledStack, service_name: str) -> Tags:
    """Return the tags of the configuration that the stack was last updated with. They're empty if
    the stack is too old to store that configuration, so none of its tags is removed."""
    stored = stack.checked_keys
    if not stored and (deployed := parse_deployment_template(stack.template, service_name)):
        stored = deployed.stored or deployed.stored_blue_green
    return build_stack_tags(read_checked_keys(stored)) if stored else {}


def merge_tags(current: Tags, old: Tags, new: Tags) -> Tags:
    """Return the tags for a stack that has ``current``, when the configured tags change from
    ``old`` to ``new``."""
    if old == new:
        return current
    outside = {
        key: value
        for key, value in current.items()
        if key not in old and not find_case_conflict(key, new)
    }
    return {**outside, **new}


def list_outside_changes(tags: Tags, configured: Tags) -> list[str]:
    """Return the keys that someone else has added, edited or removed."""
    return sorted(key for key in {*tags, *configured} if tags.get(key) != configured.get(key))
