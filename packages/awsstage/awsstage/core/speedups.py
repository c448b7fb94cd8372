"""Speeds up moto by caching work that it would repeat for every request. No response changes."""

import copy
import functools
import inspect
import marshal
import types
import weakref
from collections.abc import Callable
from pathlib import PurePath
from typing import Any

from awsstage.core.patching import patch_moto
from awsstage.core.world import REGION


@functools.cache
def install_moto_speedups() -> None:
    """Apply the speed-ups to moto, once for the whole process."""
    from moto.awslambda import models as lambda_models
    from moto.core import responses
    from moto.core.serialize import ResponseSerializer
    from moto.stepfunctions.parser.asl.component.common.path import result_path
    from moto.stepfunctions.parser.asl.component.common.string import string_expression
    from moto.stepfunctions.parser.asl.component.state.exec import execute_state
    from moto.stepfunctions.parser.asl.eval import states
    from moto.stepfunctions.parser.asl.parse.asl_parser import AmazonStateLanguageParser
    from moto.stepfunctions.parser.asl.utils import json_path

    patch_moto(responses, "method_names_from_class", _LazyMethodNames, "clazz")
    patch_moto(json_path, "parse", functools.cache(json_path.parse), "path debug")
    parse = _build_caching_parser(AmazonStateLanguageParser.parse)
    patch_moto(AmazonStateLanguageParser, "parse", parse, "definition")
    get_value = _build_caching_getter(ResponseSerializer.get_value)
    patch_moto(ResponseSerializer, "get_value", get_value, "self value key shape")
    patch_moto(
        lambda_models, "_s3_content", _build_caching_reader(lambda_models._s3_content), "key"
    )
    for module in (execute_state, result_path, states, string_expression):
        vars(module)["copy"] = types.SimpleNamespace(**vars(copy) | {"deepcopy": fast_deepcopy})


def skip_other_regions_offerings() -> None:
    """Keep moto's EC2, which must not be imported yet, from reading the instance types of every
    region. The simulator has only one."""
    from moto.utilities import utils

    def load_resource(resource: str) -> Any:
        path = PurePath(resource)
        is_unused = "instance_type_offerings" in path.parts and not path.name.startswith(REGION)
        return [] if is_unused else original(resource)

    original = patch_moto(utils, "load_resource", load_resource, "resource")


def fast_deepcopy(value: Any) -> Any:
    """Like ``copy.deepcopy``, but faster for JSON values. moto copies all of a Step Functions
    execution's data many times in each state."""
    try:
        return marshal.loads(marshal.dumps(value))
    except ValueError:  # the value contains a type that marshal doesn't support
        return copy.deepcopy(value)


class _LazyMethodNames:
    """Replaces the list of a class's methods, which moto builds only to test for a single name."""

    def __init__(self, owner: type) -> None:
        self._owner = owner

    def __contains__(self, name: str) -> bool:
        return inspect.isfunction(getattr(self._owner, name, None))


def _build_caching_parser(original: Any) -> Any:
    """Wrap moto's state machine parser so that it caches syntax trees.

    moto parses the definition for every execution, which takes up to a second. The program that is
    built from the tree has state, so each execution still gets its own program.
    """
    from moto.stepfunctions.parser.asl.parse.preprocessor import Preprocessor

    @functools.lru_cache(maxsize=16)
    def parse_once(definition: str) -> tuple[list[Any], Any]:
        program, tree = original(definition)
        return [program], tree

    def parse(definition: str) -> tuple[Any, Any]:
        unused_programs, tree = parse_once(definition)
        try:
            return unused_programs.pop(), tree
        except IndexError:
            return Preprocessor().visit(tree), tree

    return parse


def _build_caching_reader(original: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Wrap the function with which moto reads and hashes a Lambda function's zip, so that the
    functions that have the same S3 object share one copy."""
    contents = weakref.WeakKeyDictionary[Any, Any]()

    def read(key: Any) -> Any:
        if key not in contents:  # an upload always creates a new object
            contents[key] = original(key)
        return contents[key]

    return read


def _build_caching_getter(original: Any) -> Any:
    """Wrap ``get_value`` of moto's response serializer so that it caches each field's possible
    keys.

    moto tries up to twelve keys for each field. In a plain ``dict``, they depend only on the field.
    """
    from moto.core.serialize import AttributePickerContext, XFormedAttributePicker

    @functools.lru_cache(maxsize=10_000)
    def list_possible_keys(key: str, shape: Any, operation: Any) -> tuple[str, ...]:
        field = AttributePickerContext({}, key, shape, operation, operation.service_model, "")
        return tuple(dict.fromkeys(XFormedAttributePicker().get_possible_keys(field)))

    @functools.wraps(original)
    def get_value(self: Any, value: Any, key: str, shape: Any) -> Any:
        picker = self._value_picker
        is_plain_dict = type(value) is dict and type(picker) is XFormedAttributePicker
        if not is_plain_dict or any(path.endswith(key) for path in picker.response_transformers):
            return original(self, value, key, shape)
        for name in list_possible_keys(key, shape, self.operation_model):
            if name in value:
                return value[name]
        return None

    return get_value
