"""The handlers that the specs of all engines name."""

from quorumshift import registry
from quorumshift.function_specs import SLACK_SPEC, build_engine_specs

_SPECS = [
    spec for name in registry.ENGINES for spec in build_engine_specs(registry.engine(name)).values()
]
HANDLERS = {spec.module: spec.name for spec in (*_SPECS, SLACK_SPEC)}
"""Module → the name of its function."""
