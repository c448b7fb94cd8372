"""Finds CDK *tokens*, the placeholders for values that are only known at deploy time.

A configuration that a team builds in Python may have tokens in keys that accept any text, such as
``service.environment``. IDs, ARNs and names must be literal, because we validate and parse them.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import is_dataclass

from aws_cdk import Reference, Stack, Token, Tokenization

from quorumshift.config import Configuration, checked
from quorumshift.config.keys import get_key_fields
from quorumshift.config.schema import get_sections
from quorumshift.domain.errors import InvalidConfiguration


def check_configuration(configuration: Configuration) -> Configuration:
    """Like ``checked``, but explain the error if the rejected key holds a token."""
    try:
        return checked(configuration)
    except InvalidConfiguration as error:
        for key, _ in _find_tokens(configuration):
            if str(error).startswith((f"configuration: {key} ", f"configuration: {key}.")):
                raise InvalidConfiguration(
                    f"configuration: {key} contains a CDK token, whose value isn't known until "
                    "the stacks are deployed. IDs, ARNs, names and numbers must be literal. "
                    "Deploy the resource first, and pass the value itself, for example "
                    '"vpc-0123abcd" instead of vpc.vpc_id'
                ) from None
        raise


def list_stacks_in_configuration(configuration: Configuration) -> list[Stack]:
    """Return the stacks to whose resources the configuration refers."""
    values = (value for _, value in _find_tokens(configuration))
    return list_referenced_stacks(value for value in values if isinstance(value, str))


def list_referenced_stacks(texts: Iterable[str]) -> list[Stack]:
    """Return the stacks to whose resources the texts refer directly.

    Lazy values aren't resolved, because they would keep a result that may still change.
    """
    return [
        Stack.of(token.target)
        for text in texts
        for token in Tokenization.reverse_string(text).tokens
        if isinstance(token, Reference)
    ]


def _find_tokens(configuration: Configuration) -> Iterator[tuple[str, str | float]]:
    """Yield each value that contains a token, with its key, such as ``adopt.vpc``."""
    for table, (field, _) in get_sections(Configuration).items():
        for key, value in _flatten(table, getattr(configuration, field)):
            # A list token is a list with one special string, which isn't a token by itself.
            if Token.is_unresolved(value) or Token.is_unresolved([value]):
                yield key, value


def _flatten(key: str, value: object) -> Iterator[tuple[str, str | float]]:
    """Yield the strings and numbers in a table or value, with the keys that errors use for them."""
    if is_dataclass(value):
        for name in get_key_fields(value):
            yield from _flatten(f"{key}.{name}", getattr(value, name))
    elif isinstance(value, Mapping):
        for name, item in value.items():
            yield from _flatten(f"{key}.{name}", item)
    elif isinstance(value, tuple | list):
        for number, item in enumerate(value, 1):
            yield from _flatten(f"{key}[{number}]" if is_dataclass(item) else key, item)
    elif isinstance(value, str | float):  # a number token is a float
        yield key, value
