"""Makes moto's interpreter as strict as Step Functions.

Each patch removes a leniency in moto 5.2 that would let a faulty state machine pass in the
simulator and then fail on AWS.
"""

import json
from collections.abc import Iterator
from typing import Any

from awsstage.core.patching import patch_moto
from awsstage.core.world import World

_NEVER_CAUGHT = "States.Runtime"
_CAUGHT_ONLY_BY_NAME = "States.DataLimitExceeded"
"""``States.ALL`` matches neither of these errors in a Retry or Catch (Step Functions Developer
Guide, "Handling errors in Step Functions workflows")."""


def install(world: World) -> None:
    """Patch moto's interpreter."""
    _patch_choices(world)
    _patch_wildcards(world)
    _patch_paths()
    _patch_definitions()


def find_broken_transitions(definition: str) -> tuple[str, ...]:
    """Return a message for each transition to a nonexistent state in a JSON definition."""
    return tuple(_check_transitions(json.loads(definition), "the machine"))


def _check_transitions(machine: dict[str, Any], label: str) -> Iterator[str]:
    """Yield a message for each broken transition, including those inside Parallel and Map
    states."""
    states = machine.get("States") or {}
    if machine.get("StartAt") not in states:
        yield f"StartAt of {label} names {machine.get('StartAt')!r}, which is no state of it"
    for name, state in states.items():
        for target in _list_next_states(state):
            if target not in states:
                yield f"{name} leads to {target!r}, which is no state of {label}"
        nested_machines = [
            *state.get("Branches", []),
            state.get("ItemProcessor") or state.get("Iterator"),
        ]
        for nested in filter(None, nested_machines):
            yield from _check_transitions(nested, name)


def _list_next_states(state: dict[str, Any]) -> Iterator[str]:
    yield from (state[key] for key in ("Next", "Default") if key in state)
    for key in ("Catch", "Choices"):
        yield from (rule["Next"] for rule in state.get(key, []) if "Next" in rule)


def _patch_choices(world: World) -> None:
    """Fail the execution if a Choice compares a missing variable. moto would take the Default."""
    from moto.stepfunctions.parser.asl.component.state.choice.comparison import (
        comparison_variable,
    )
    from moto.stepfunctions.parser.asl.component.state.choice.comparison.comparison_operator_type import (  # noqa: E501 # moto's own names
        ComparisonOperatorType,
    )
    from moto.stepfunctions.parser.asl.component.state.choice.comparison.variable import (
        NoSuchVariable,
    )

    def _eval_body(self: Any, env: Any) -> None:
        self.variable.eval(env)
        operator = self.comparison_function.operator_type
        if (
            isinstance(env.stack[-1], NoSuchVariable)
            and operator != ComparisonOperatorType.IsPresent
        ):
            path = self.variable.string_sampler.literal_value
            message = (
                f"Invalid path '{path}': The choice state's condition path references an invalid "
                "value."
            )
            world.events.say("error", f"the execution failed in a Choice state: {message}")
            raise RuntimeError(message)
        self.comparison_function.eval(env)

    patch_moto(comparison_variable.ComparisonVariable, "_eval_body", _eval_body, "self env")


def _patch_wildcards(world: World) -> None:
    """Stop Retry and Catch from matching errors that they can't match on AWS."""
    from moto.stepfunctions.parser.asl.component.common.error_name.error_equals_decl import (
        ErrorEqualsDecl,
    )

    def _eval_body(self: Any, env: Any) -> None:
        error = env.stack[-1].error_name
        original(self, env)  # leaves whether the error matches on top of the stack
        is_listed = any(name.error_name == error for name in self.error_names)
        if env.stack[-1] and (
            error == _NEVER_CAUGHT or (error == _CAUGHT_ONLY_BY_NAME and not is_listed)
        ):
            env.stack[-1] = False
            world.events.say(
                "error", f"the execution failed with {error}, because States.ALL does not match it"
            )

    original = patch_moto(ErrorEqualsDecl, "_eval_body", _eval_body, "self env")


def _patch_paths() -> None:
    """Treat a missing path in a Task's parameters as an error of the state. moto would report it as
    a failure of the Lambda function."""
    from moto.stepfunctions.parser.asl.component.state.exec.execute_state import ExecutionState
    from moto.stepfunctions.parser.asl.component.state.exec.state_task.state_task_lambda import (
        StateTaskLambda,
    )
    from moto.stepfunctions.parser.asl.utils.json_path import NoSuchJsonPathError

    def _from_error(self: Any, env: Any, ex: Exception) -> Any:
        if isinstance(ex, NoSuchJsonPathError):
            return ExecutionState._from_error(self, env, ex)
        return original(self, env, ex)

    original = patch_moto(StateTaskLambda, "_from_error", _from_error, "self env ex")


def _patch_definitions() -> None:
    """Reject a definition with a transition to a nonexistent state, which moto would accept."""
    from moto.stepfunctions.parser.api import InvalidDefinition
    from moto.stepfunctions.parser.models import StepFunctionsParserBackend

    def _validate_definition(definition: str) -> None:
        original(definition)
        if problems := find_broken_transitions(definition):
            raise InvalidDefinition(f"MISSING_TRANSITION_TARGET: {'; '.join(problems)}")

    original = patch_moto(
        StepFunctionsParserBackend, "_validate_definition", _validate_definition, "definition"
    )
