"""Builds and inspects the guard's stored state."""

from guard_tests.situations import per_service, target, version
from quorumshift_guard.model.state import EarlierVersion, GuardState, Watch

FAILED_WATCH = Watch("r-1", 2000.0, failure="a task stopped")
"""Records that a voter failed shortly after deployment r-1 had ended."""


def build_guard_state(good="good0", *earlier, pins="", **fields):
    """Return a state with a good version and ``earlier`` good versions, newest first. Each has one
    deployment ID per service; see ``situations``."""
    before = (EarlierVersion(per_service(version, deployments)) for deployments in earlier)
    return GuardState(
        good=per_service(version, good),
        earlier=tuple(before),
        pins=per_service(target, pins),
        **fields,
    )


def flatten_json(value, path=""):
    """Map the path of each scalar in a JSON value, such as ``/record/id``, to that scalar."""
    if not isinstance(value, dict | list):
        return {path: value}
    parts = value.items() if isinstance(value, dict) else enumerate(value)
    return {
        leaf_path: leaf
        for key, part in parts
        for leaf_path, leaf in flatten_json(part, f"{path}/{key}").items()
    }
