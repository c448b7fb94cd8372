"""Refuses a template that is the wrong one for the stack, as ``install`` does for its own updates.

The arguments are the custom resource's old and new properties, from ``infra/update_check.py``.
"""

from collections.abc import Mapping

from quorumshift.domain.environments import STATED_NAME_OUTPUT
from quorumshift.domain.version_numbers import DOWNGRADE_FROM, rank_release


def list_template_refusals(old: Mapping[str, str], new: Mapping[str, str]) -> list[str]:
    """Return the reasons why the new template mustn't replace the old one."""
    refusals = []
    if (name := old.get(STATED_NAME_OUTPUT)) and not new[STATED_NAME_OUTPUT]:
        refusals.append(
            "The configuration file doesn't set environment.name, but this stack was deployed from "
            f"a file for {name}. If this is a base file, use the file for {name} instead. "
            f'Otherwise, add name = "{name}" to [environment].'
        )
    version = old.get("Version")
    is_downgrade = version and rank_release(version) > rank_release(new["Version"])
    if is_downgrade and new[DOWNGRADE_FROM] != version:
        refusals.append(
            f"This stack runs quorumshift {version}, but the template is from {new['Version']}, so "
            "the update would downgrade it. Upgrade quorumshift. To downgrade on purpose, run "
            f"`quorumshift install --allow-downgrade`, or pass `--parameters {DOWNGRADE_FROM}="
            f"{version}` to `cdk deploy`."
        )
    return refusals
