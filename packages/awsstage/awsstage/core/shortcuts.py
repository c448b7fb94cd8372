"""Has moto work out once what it would work out anew for every request. No answer changes."""

from __future__ import annotations

import ast
import copy
import functools
import inspect
import marshal
import threading
import types
from typing import Any

from awsstage.core.patching import replace


@functools.cache
def take_shortcuts() -> None:
    """From now on, in the whole process."""
    from moto.core import responses
    from moto.core.serialize import ResponseSerializer
    from moto.stepfunctions.parser.asl.component.common.path import result_path
    from moto.stepfunctions.parser.asl.component.common.string import string_expression
    from moto.stepfunctions.parser.asl.component.state.exec import execute_state
    from moto.stepfunctions.parser.asl.eval import states
    from moto.stepfunctions.parser.asl.parse.asl_parser import AmazonStateLanguageParser
    from moto.stepfunctions.parser.asl.utils import json_path

    replace(responses, "method_names_from_class", _Methods, "clazz")
    replace(json_path, "parse", functools.cache(json_path.parse), "path debug")
    parse = _reading_once(AmazonStateLanguageParser.parse)
    replace(AmazonStateLanguageParser, "parse", parse, "definition")
    pick = _picking(ResponseSerializer.get_value)
    replace(ResponseSerializer, "get_value", pick, "self value key shape")
    for module in (execute_state, result_path, states, string_expression):
        vars(module)["copy"] = types.SimpleNamespace(**vars(copy) | {"deepcopy": copy_of})


def copy_of(value: Any) -> Any:
    """As ``copy.deepcopy``, and faster for JSON's values. moto copies all data of an execution
    many times in each state."""
    try:
        return marshal.loads(marshal.dumps(value))
    except ValueError:  # something in it is of another type
        return copy.deepcopy(value)


class _Methods:
    """moto lists all methods of a class to learn whether it has one of them."""

    def __init__(self, owner: type) -> None:
        self._owner = owner

    def __contains__(self, name: str) -> bool:
        return inspect.isfunction(getattr(self._owner, name, None))


def _reading_once(slowly: Any) -> Any:
    """moto reads a machine's definition again for each execution, which takes up to a second. The
    syntax tree is kept; the program that is made from it has state, so each execution gets its
    own."""
    from moto.stepfunctions.parser.asl.parse.preprocessor import Preprocessor

    tree_of = functools.lru_cache(maxsize=16)(lambda definition: slowly(definition)[1])

    def parse(definition: str) -> tuple[Any, Any]:
        tree = tree_of(definition)
        return Preprocessor().visit(tree), tree

    return parse


def _picking(slowly: Any) -> Any:
    """moto tries up to twelve names for each field of an answer. In a plain ``dict`` they depend
    only on the field."""
    from moto.core.serialize import AttributePickerContext, XFormedAttributePicker

    @functools.lru_cache(maxsize=10_000)
    def names(key: str, shape: Any, operation: Any) -> tuple[str, ...]:
        field = AttributePickerContext({}, key, shape, operation, operation.service_model, "")
        return tuple(dict.fromkeys(XFormedAttributePicker().get_possible_keys(field)))

    @functools.wraps(slowly)
    def get_value(self: Any, value: Any, key: str, shape: Any) -> Any:
        picker = self._value_picker
        plain = type(value) is dict and type(picker) is XFormedAttributePicker
        if not plain or any(path.endswith(key) for path in picker.response_transformers):
            return slowly(self, value, key, shape)
        for name in names(key, shape, self.operation_model):
            if name in value:
                return value[name]
        return None

    return get_value


# Has threads take turns at Python's parser.
#
# Debian 12's Python 3.11.2 may raise `SystemError` when two threads are in `ast.parse` at once
# (CPython's issue 106905). moto's routes are parsed at the first call of a service, in the thread
# of that call, and the alarms parse their metric math in another.


TURN = threading.RLock()
_PARSE = ast.parse


@functools.wraps(_PARSE)
def _parse_in_turn(*values: Any, **named: Any) -> Any:
    with TURN:
        return _PARSE(*values, **named)


def parse_in_turns() -> None:
    """From now on, in the whole process."""
    vars(ast)["parse"] = _parse_in_turn
