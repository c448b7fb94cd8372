"""Tests that the tests' ``dataclasses.replace`` behaves like the standard library's."""

from dataclasses import InitVar, dataclass, field

import pytest

from tests.fast_replace import STANDARD, replace_fields


@dataclass(frozen=True, slots=True)
class Plain:
    named: int = field(default=1, kw_only=True)
    size: int = 2

    def __post_init__(self):
        if self.size < 0:
            raise ValueError("negative")


@dataclass(frozen=True)
class Extended(Plain):
    extra: int = 3


@dataclass
class Derived:
    size: int = 2
    double: int = field(init=False)

    def __post_init__(self):
        self.double = 2 * self.size


@dataclass
class Seeded:
    seed: InitVar[int]
    size: int = 2


def attempt(function, instance, changes):
    try:
        return function(instance, **changes)
    except (TypeError, ValueError) as error:
        return type(error)


@pytest.mark.parametrize("instance", [Plain(5, named=6), Extended(5, 7), Derived(5), Seeded(1, 5)])
@pytest.mark.parametrize(
    "changes", [{}, {"size": 9}, {"size": -1}, {"named": None}, {"double": 1}, {"seed": 1}], ids=str
)
def test_the_copy_or_the_error_is_the_standard_one(instance, changes):
    assert attempt(replace_fields, instance, changes) == attempt(STANDARD, instance, changes)
