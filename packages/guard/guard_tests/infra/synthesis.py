"""Provides the synthesized stack of the sample guard."""

from quorumshift.install.assembly import stacks_of
from tests.synthesized import (
    ROLLING,
    synthesized,
)


def synthesize_guard_stack(keys, kept_log=""):
    """Return the stack with these configuration overrides. ``kept_log`` is a log group that an
    earlier guard left behind."""
    (guard_stack,) = stacks_of(synthesized(ROLLING, keys), kept_log)
    return guard_stack


def list_resource_properties(keys, kind=""):
    """Return the properties of each resource whose type ends with ``kind``."""
    resources = synthesize_guard_stack(keys).template["Resources"].values()
    return [
        resource.get("Properties", {}) for resource in resources if resource["Type"].endswith(kind)
    ]
