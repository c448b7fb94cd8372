"""Keeps the Lambda functions' reserved concurrency only if the account's quota has room for it."""

import copy
from dataclasses import replace
from typing import Any

from quorumshift.doctor.queries import look_up
from quorumshift.function_specs import MIN_UNRESERVED_CONCURRENCY
from quorumshift.install.assembly import Json, Stack, packed
from quorumshift.install.service_stacks import InstalledStack, list_properties

_FUNCTION, _RESERVED = "AWS::Lambda::Function", "ReservedConcurrentExecutions"


def fit_reservations(stack: Stack, installed: InstalledStack | None, lambdas: Any) -> Stack:
    """Return the stack without its reservations if Lambda might refuse them. Those that the
    ``installed`` stack already has need no more room."""
    added = _sum_reserved(stack.template) - (_sum_reserved(installed.template) if installed else 0)
    if added <= 0:
        return stack
    limits = look_up(lambda: lambdas.get_account_settings()["AccountLimit"]).value
    if limits and limits["UnreservedConcurrentExecutions"] - added >= MIN_UNRESERVED_CONCURRENCY:
        return stack
    template = copy.deepcopy(stack.template)
    for function in list_properties(template, _FUNCTION):
        function.pop(_RESERVED, None)
    key, text = packed(template)
    packages = {name: data for name, data in stack.objects.items() if name != stack.key}
    return replace(stack, template=template, key=key, objects={**packages, key: text})


def _sum_reserved(template: Json) -> int:
    return sum(int(function.get(_RESERVED, 0)) for function in list_properties(template, _FUNCTION))
