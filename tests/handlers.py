"""Lists the Lambda handler modules of all engines."""

from quorumshift import registry
from quorumshift.function_specs import SLACK_SPEC, build_engine_specs

_SPECS = [
    spec for name in registry.ENGINES for spec in build_engine_specs(registry.engine(name)).values()
]
HANDLERS = {spec.module: spec.name for spec in (*_SPECS, SLACK_SPEC)}
"""Maps each handler module to its Lambda function's name."""
