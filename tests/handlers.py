"""Lists the Lambda handler modules of all engines, and the states that invoke them."""

from quorumshift import bundle, registry
from quorumshift.function_specs import SLACK_SPEC, build_engine_specs
from quorumshift.states import State, StateType

_SPECS = [
    spec
    for name in registry.list_engines()
    for spec in build_engine_specs(registry.engine(name)).values()
]
HANDLERS = {spec.module: spec.name for spec in (*_SPECS, SLACK_SPEC)}
"""Maps each handler module to its Lambda function's name."""
PIPELINE_HANDLERS = {module: HANDLERS[module] for module in HANDLERS if module.startswith("tasks.")}
"""The handlers that aren't in the guard's package."""


def name_deployed_module(module: str) -> str:
    """Return a handler module's name in the zip."""
    return bundle.name_handler(module).removesuffix(".handler")


def list_function_names(states: tuple[State, ...]) -> tuple[str, ...]:
    """Return the names of the states that have a Lambda function of their own."""
    return tuple(
        state.name for state in states if state.type is StateType.TASK and not state.function
    )
