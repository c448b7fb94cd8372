"""Speeds up ``dataclasses.replace`` in the tests, without changing its results.

The simulations call it millions of times, and the standard library inspects every field on each
call. This inspects each class once, and still builds the copy with the class's own constructor.
"""

import dataclasses
import functools

STANDARD = dataclasses._replace


def install():
    dataclasses._replace = replace_fields


def replace_fields(instance, /, **changes):
    return _build_copier(type(instance))(instance, **changes)


@functools.cache
def _build_copier(cls):
    """Return the standard function for a class whose constructor doesn't take just its fields."""
    fields = sorted(dataclasses.fields(cls), key=lambda field: field.kw_only)
    code = getattr(cls.__init__, "__code__", None)
    parameters = code and code.co_varnames[1 : code.co_argcount + code.co_kwonlyargcount]
    if not fields or parameters != tuple(field.name for field in fields):
        return STANDARD
    signature = ", ".join(f"{field.name}=__keep" for field in fields)
    arguments = ", ".join(
        f"{f'{field.name}=' if field.kw_only else ''}"
        f"__old.{field.name} if {field.name} is __keep else {field.name}"
        for field in fields
    )
    source = f"lambda __old, /, *, {signature}: __class({arguments})"
    return eval(source, {"__class": cls, "__keep": object()})
