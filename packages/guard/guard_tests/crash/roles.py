"""Checks the guard's AWS calls against the IAM actions that its stack grants each function."""

import functools
from collections import defaultdict

from quorumshift.config import load
from quorumshift.function_specs import (
    build_configured_specs,
    filter_permitted_actions,
    strip_grant_suffix,
)
from quorumshift_guard.engine.functions import list_extra_actions
from tests.source_files import ROOT

_FILE = ROOT / "tests" / "testdata" / "rolling.toml"
_PREFIXES = {"stepfunctions": "states"}
_NOT_OF_AWS = ("raft", "probe")


def lacking(settings, function, api, operation):
    """Return the call's IAM action if the function's role lacks it. CLI commands aren't checked."""
    roles = _granted(bool(settings.services), settings.manages_members, bool(settings.observe_only))
    granted = roles.get(function)
    if granted is None or api in _NOT_OF_AWS:
        return ""
    action = _format_iam_action(api, operation)
    return "" if action in granted else action


@functools.cache
def _format_iam_action(api, operation):
    return f"{_PREFIXES.get(api, api)}:{operation.title().replace('_', '')}"


@functools.cache
def _granted(per_node, managed, observes):
    """Return the IAM actions that each Lambda function may call."""
    keys = {
        "cluster.membership": "managed" if managed else "static",
        "deployment.observe_only": observes,
        "alarms.own": ["errors"],
        "raft.snapshot_days": 7,
        "raft.snapshot_daily": True,
        "build.repository": "https://github.com/example/sample",
    }
    if managed and not per_node:
        keys["cluster.services"] = []
    configuration = load(_FILE, keys)
    specs, extra, roles = (
        build_configured_specs(configuration),
        list_extra_actions(configuration),
        defaultdict(set),
    )
    for name, spec in specs.items():
        actions = filter_permitted_actions(configuration, (*spec.actions, *extra.get(name, ())))
        roles[spec.role or name] |= {*map(strip_grant_suffix, actions)}
    return {name: roles[spec.role or name] for name, spec in specs.items()}
