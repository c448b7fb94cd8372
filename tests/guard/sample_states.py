"""TODO"""

from quorumshift.guard.model.state import EarlierVersion, GuardState, Watch
from tests.guard.situations import each, target, version

FAILED = Watch("r-1", 2000.0, failure="a task stopped")


def state(good="good0", *earlier, pins="", **fields):
    """``earlier``: newest first."""
    before = (EarlierVersion(each(version, one)) for one in earlier)
    return GuardState(
        good=each(version, good), earlier=tuple(before), pins=each(target, pins), **fields
    )


def leaves(value, path=""):
    if not isinstance(value, dict | list):
        return {path: value}
    parts = value.items() if isinstance(value, dict) else enumerate(value)
    return {at: leaf for key, part in parts for at, leaf in leaves(part, f"{path}/{key}").items()}
