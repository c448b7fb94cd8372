"""Decides which environments are protected, and when a file is for the wrong one."""

import re
from collections.abc import Collection

ENVIRONMENT_KEY = "environment.name"
STATED_NAME_OUTPUT = "StatedEnvironment"
"""A stack has this output if its configuration stated that key, and didn't use the default."""
_PRODUCTION = frozenset({"prod", "production", "prd", "live"})
_DISPOSABLE = frozenset({"staging", "stage", "dev", "development", "test", "qa", "sandbox"})


def is_protected(name: str) -> bool:
    """Return whether the environment with this name is protected."""
    words = set(re.findall(r"[a-z]+", name.lower()))
    # An unfamiliar name is protected, and so is a mixed one such as "prod-test".
    return bool(words & _PRODUCTION) or not words & _DISPOSABLE


def is_rename_forced(old_forced_keys: Collection[str], new_forced_keys: Collection[str]) -> bool:
    """Return whether an update adds ``environment.name`` to ``force_changes``.

    Unlike for other keys, removing the entry forces nothing. Otherwise, an entry that was left in
    production's stacks would let any other environment's file in.
    """
    return ENVIRONMENT_KEY in new_forced_keys and ENVIRONMENT_KEY not in old_forced_keys


def explain_how_to_rename(old_forced_keys: Collection[str]) -> str:
    """Return the steps that rename an environment whose stacks have these ``force_changes``."""
    if ENVIRONMENT_KEY in old_forced_keys:
        return (
            f'To rename the environment, first remove "{ENVIRONMENT_KEY}" from '
            "environment.force_changes and update the stacks under the old name. Then add the "
            "entry again, together with the new name"
        )
    return f'To rename the environment, add "{ENVIRONMENT_KEY}" to environment.force_changes'
