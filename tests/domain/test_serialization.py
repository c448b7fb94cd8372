"""Tests the conversion of dataclasses to and from JSON."""

import json
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

import pytest
from hypothesis import given

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.serialization import INLINE, OPTIONAL, from_json, stored_as, to_json
from tests.domain.strategies import dialects, observations, policies


class Fruit(StrEnum):
    APPLE = "apple"


@dataclass(frozen=True)
class Inner:
    some_text: str


@dataclass(frozen=True)
class Outer:
    whole_number: int
    share: float
    fruit: Fruit
    inner: Inner | None = None
    many: tuple[Inner, ...] = ()
    names: frozenset[str] = frozenset()
    numbers: dict[str, int] | None = None
    anything: Any = None


FULL = Outer(
    1,
    0.5,
    Fruit.APPLE,
    Inner("x"),
    (Inner("y"), Inner("z")),
    frozenset({"b", "a"}),
    {"k": 2},
    [1, {"a": None}],
)


def test_dataclass_is_serialized_with_camel_case_keys() -> None:
    assert to_json(FULL) == {
        "wholeNumber": 1,
        "share": 0.5,
        "fruit": "apple",
        "inner": {"someText": "x"},
        "many": [{"someText": "y"}, {"someText": "z"}],
        "names": ["a", "b"],
        "numbers": {"k": 2},
        "anything": [1, {"a": None}],
    }


def test_dataclass_round_trips_through_json() -> None:
    assert from_json(Outer, json.loads(json.dumps(to_json(FULL)))) == FULL


def test_omitted_fields_get_defaults_and_an_integer_is_accepted_as_a_float() -> None:
    read = from_json(Outer, {"wholeNumber": 1, "share": 2, "fruit": "apple"})
    assert read == Outer(1, 2.0, Fruit.APPLE)
    assert isinstance(read.share, float)


GOOD: dict[str, Any] = {"wholeNumber": 1, "share": 0.5, "fruit": "apple"}


@pytest.mark.parametrize(
    ("bad", "message"),
    [
        ({"wholeNumber": "1"}, "Outer.wholeNumber: expected int, not '1'"),
        ({"wholeNumber": True}, "Outer.wholeNumber: expected int, not True"),
        ({"inner": {"someText": 3}}, "Outer.inner.someText: expected str, not 3"),
        ({"fruit": "pear"}, "Outer.fruit: 'pear' is not one of apple"),
        ({"many": [{}]}, r"Outer.many\[0\]: missing someText"),
        ({"many": "x"}, "Outer.many: expected a list, not 'x'"),
        ({"inner": 3}, "Outer.inner: expected an object, not 3"),
        ({"numbers": []}, r"Outer.numbers: expected an object, not \[\]"),
        ({"numbers": {"k": "v"}}, "Outer.numbers.k: expected int, not 'v'"),
    ],
)
def test_invalid_value_error_includes_the_path(bad: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        from_json(Outer, {**GOOD, **bad})


def test_error_lists_the_missing_keys() -> None:
    with pytest.raises(ValueError, match="Outer: missing fruit, share"):
        from_json(Outer, {"wholeNumber": 1})


def test_unknown_keys_are_ignored_at_every_depth() -> None:
    newer = {**GOOD, "later": {"any": 1}, "many": [{"someText": "x", "later": None}]}
    assert from_json(Outer, newer) == from_json(Outer, {**GOOD, "many": [{"someText": "x"}]})


@pytest.mark.parametrize("share", [True, "0.5", None, [0.5]])
def test_float_field_rejects_non_numbers(share: Any) -> None:
    with pytest.raises(ValueError, match=r"Outer\.share: expected float, not"):
        from_json(Outer, {**GOOD, "share": share})


@pytest.mark.parametrize("value", [None, [], "x", 3])
def test_non_object_input_is_rejected_with_the_expected_class_name(value: Any) -> None:
    with pytest.raises(ValueError, match=r"Outer: expected an object, not"):
        from_json(Outer, value)


@dataclass(frozen=True)
class Many:
    of_all_names: frozenset[str]
    last: int
    first: int
    middle: int


def test_serialized_sets_and_missing_key_lists_are_sorted() -> None:
    letters = "qwertyuiopasdfghjklzxcvbnm"
    value = to_json(Many(frozenset(letters), 1, 2, 3))
    assert value == {"ofAllNames": sorted(letters), "last": 1, "first": 2, "middle": 3}
    with pytest.raises(ValueError, match=r"Many: missing first, last, middle, ofAllNames$"):
        from_json(Many, {})


def test_only_fields_without_defaults_are_reported_as_missing() -> None:
    with pytest.raises(ValueError, match=r"Outer: missing wholeNumber$"):
        from_json(Outer, {"share": 0.5, "fruit": "apple"})


@dataclass(frozen=True)
class Made:
    many: list[int]
    more: tuple[int, ...] = field(default_factory=tuple)


def test_list_field_stays_a_list_and_a_default_factory_field_is_optional() -> None:
    assert from_json(Made, {"many": [1]}) == Made([1], ())
    with pytest.raises(ValueError, match=r"Made: missing many$"):
        from_json(Made, {})
    with pytest.raises(ValueError, match=r"Made\.more\[1\]: expected int, not 'x'"):
        from_json(Made, {"many": [], "more": [1, "x"]})


@dataclass(frozen=True)
class Undecided:
    value: int | str


def test_union_of_two_types_is_not_supported() -> None:
    with pytest.raises(TypeError, match="only optional values are supported"):
        from_json(Undecided, {"value": 1})


class Name(str):
    __slots__ = ()


def test_str_subclasses_are_treated_as_strings() -> None:
    assert to_json({7: (Name("x"), True, None)}) == {"7": ["x", True, None]}
    assert from_json(Inner, {"someText": Name("x")}) == Inner("x")
    assert from_json(Inner, {"someText": Fruit.APPLE}) == Inner("apple")


def test_serializing_bytes_raises_a_type_error() -> None:
    with pytest.raises(TypeError, match="bytes cannot be serialized to JSON"):
        to_json(b"x")


@given(observations())
def test_every_observation_round_trips_through_json(observation: ClusterObservation) -> None:
    assert from_json(ClusterObservation, json.loads(json.dumps(to_json(observation)))) == (
        observation
    )


@given(policies(), dialects())
def test_policies_and_capabilities_round_trip_through_json(
    policy: Policy, dialect: Capabilities
) -> None:
    assert from_json(Policy, json.loads(json.dumps(to_json(policy)))) == policy
    assert from_json(Capabilities, json.loads(json.dumps(to_json(dialect)))) == dialect


def test_optional_key_is_written_only_if_it_differs_from_its_default() -> None:
    @dataclass(frozen=True)
    class Document:
        old: str | None = field(default=None, metadata=OPTIONAL | stored_as("from"))

    assert to_json(Document()) == {}
    assert to_json(Document("")) == {"from": ""}


def test_inline_field_adds_its_keys_to_the_enclosing_object() -> None:
    @dataclass(frozen=True)
    class Document:
        count: int
        part: Inner | None = field(default=None, metadata=INLINE)

    assert to_json(Document(1)) == {"count": 1}
    assert to_json(Document(1, Inner("a"))) == {"count": 1, "someText": "a"}
