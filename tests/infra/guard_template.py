"""TODO"""

from __future__ import annotations

from tests.infra.template import Template, merged
from tests.synthesized import (
    ROLLING,
    synthesized,
)

FUNCTION, ROLE = "AWS::Lambda::Function", "AWS::IAM::Role"


def guard(keys=None):
    return Template(merged(synthesized(ROLLING, keys or {})))


def functions(template):
    """By their names without the service's."""
    return {one["FunctionName"].partition("-")[2]: one for one in template.of(FUNCTION).values()}
