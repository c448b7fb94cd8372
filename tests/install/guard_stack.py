"""TODO"""

from __future__ import annotations

from quorumshift.install.assembly import stacks_of
from tests.synthesized import (
    ROLLING,
    synthesized,
)


def stack(keys, kept_log=""):
    (found,) = stacks_of(synthesized(ROLLING, keys), kept_log)
    return found


def properties(keys, kind=""):
    resources = stack(keys).template["Resources"].values()
    return [one.get("Properties", {}) for one in resources if one["Type"].endswith(kind)]
