"""Provides the guard's synthesized template, and looks up its Lambda functions."""

from tests.infra.template import Template, merge_stacks
from tests.synthesized import (
    ROLLING,
    synthesized,
)

FUNCTION, ROLE = "AWS::Lambda::Function", "AWS::IAM::Role"


def load_guard_template(keys=None):
    """Return the template for ``tests/testdata/rolling.toml``, with the overrides in ``keys``."""
    return Template(merge_stacks(synthesized(ROLLING, keys or {})))


def index_guard_functions(template):
    """Map each function's name, without the service prefix, to its properties."""
    return {
        function["FunctionName"].partition("-")[2]: function
        for function in template.of(FUNCTION).values()
    }
