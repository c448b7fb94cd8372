"""Decides which environments are protected, and when a file is for the wrong one."""

import re
from collections.abc import Collection

ENVIRONMENT_KEY = "environment.name"
ID_KEY = "service.id"
STATED_NAME_OUTPUT = "StatedEnvironment"
"""A stack has this output if its configuration stated that key, and didn't use the default."""
_PRODUCTION = frozenset({"prod", "production", "prd", "live"})
_DISPOSABLE = frozenset({"staging", "stage", "dev", "development", "test", "qa", "sandbox"})


def is_protected(name: str) -> bool:
    """Return whether the environment with this name is protected."""
    words = set(re.findall(r"[a-z]+", name.lower()))
    # An unfamiliar name is protected, and so is a mixed one such as "prod-test".
    return bool(words & _PRODUCTION) or not words & _DISPOSABLE


def is_forced(key: str, old_forced_keys: Collection[str], new_forced_keys: Collection[str]) -> bool:
    """Return whether an update adds ``environment.name`` or ``service.id`` to ``force_changes``.

    Unlike for other keys, removing the entry forces nothing. Otherwise, an entry that was left in
    production's stacks would let any other environment's file in.
    """
    return key in new_forced_keys and key not in old_forced_keys


def explain_other_id(installed_id: str, old_forced_keys: Collection[str]) -> str:
    """Return what to do about a file whose ID differs from that of the stacks."""
    same = f'set {ID_KEY} to "{installed_id}"' if installed_id else f"remove {ID_KEY}"
    force = f'add "{ID_KEY}" to environment.force_changes'
    if ID_KEY in old_forced_keys:
        force = f'first install without "{ID_KEY}" in environment.force_changes, then add it again'
    return (
        "If this is another service, give it a different service.name. If it's the same service, "
        f"{same}. To change the stacks' ID instead, {force}"
    )


def explain_how_to_rename(old_forced_keys: Collection[str]) -> str:
    """Return the steps that rename an environment whose stacks have these ``force_changes``."""
    if ENVIRONMENT_KEY in old_forced_keys:
        return (
            f'To rename the environment, first remove "{ENVIRONMENT_KEY}" from '
            "environment.force_changes and update the stacks under the old name. Then add the "
            "entry again, together with the new name"
        )
    return f'To rename the environment, add "{ENVIRONMENT_KEY}" to environment.force_changes'
