"""Parses the checks and queries in ``[raft.declared]``, and evaluates their responses."""

import json
import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from quorumshift.servers.mapping import PATH, PLACEHOLDER, POINTER, resolve_pointer

_UNLESS = " unless "
_SEPARATORS = (r"\s+==?\s*", r"==?\s+", r"==(?=[25]\d\d(\s*\|\s*[25]\d\d)*$)")
_QUOTED = r"\"[^\"]*\"|'[^']*'"
_MAX_VALUE_CHARS = 40
_MAX_REASON_CHARS = 160
_SYNTAX_ERROR = 'must be a check such as "/ready", "/ready = 204" or "/health#/status = green"'


class HttpCheck(NamedTuple):
    """A GET request, and the rule for evaluating its response. A check has one of two forms:

    - ``PATH[#POINTER][ = A | B]`` passes if the JSON field, or the HTTP status if there's no
      pointer, is one of ``values``.
    - ``PATH unless EXPRESSION`` passes if the request succeeds and the JMESPath expression returns
      ``false`` or an empty value. Any other result is the reason for the failure.
    """

    path: str
    pointer: str = ""
    values: tuple[str, ...] = ()
    expression: str = ""

    @classmethod
    def parse(cls, text: str) -> HttpCheck:
        """Parse a check. Raises a ``ValueError`` whose message is written to follow the key's
        name."""
        text = text.removeprefix("GET ")
        if _UNLESS in text:
            path, _, expression = text.partition(_UNLESS)
            return cls(_validate_path(path.strip()), expression=_validate_expression(expression))
        selector, expected = _split_selector_and_values(text)
        path, hash_sign, pointer = selector.partition("#")
        values = tuple(filter(None, (value.strip().strip("\"'") for value in expected.split("|"))))
        unquoted = re.sub(_QUOTED, "", expected)
        # Reject comparisons such as != or >=, and alternatives that aren't separated by "|".
        if re.search(r"\s[!<>~]|#.*[!<>~]$|[!<>]$", selector) or re.search(", | or ", unquoted):
            raise ValueError(
                'can only list passing values, as in "= green | yellow". Quote any value that '
                "contains a comma"
            )
        if not re.fullmatch(f"{PATH}({POINTER})?", PLACEHOLDER.sub("1", selector)):
            raise ValueError(_SYNTAX_ERROR)
        if hash_sign and not values:
            raise ValueError(f'must specify the expected value, as in "{selector} = true"')
        if not hash_sign and not all(re.fullmatch(r"[25]\d\d", value) for value in values):
            raise ValueError(
                'must list HTTP status codes, or include a JSON pointer such as "#/status"'
            )
        return cls(path, hash_sign + pointer, values or ("200",))

    @classmethod
    def parse_query(cls, text: str) -> HttpCheck:
        """Parse ``PATH#POINTER`` or ``PATH#EXPRESSION``, which selects a value without testing
        it."""
        path, _, selector = text.removeprefix("GET ").partition("#")
        if not selector or " = " in selector:
            raise ValueError(
                'must select a value, as in "/status#/name" or "/cluster#members[].name"'
            )
        if selector.startswith("/"):
            return cls(_validate_path(path), f"#{selector}")
        return cls(_validate_path(path), expression=_validate_expression(selector))

    @property
    def reads_json(self) -> bool:
        """Whether the check reads the response's body, and not just its HTTP status."""
        return bool(self.pointer or self.expression)

    def select_value(self, document: Any, key: str, placeholders: Mapping[str, str]) -> Any:
        """Return the value that the pointer or expression selects in a JSON document.

        If there's no such value, raises a ``ValueError`` that mentions the configuration ``key``.
        """
        if self.pointer:
            value = resolve_pointer(key, self.pointer, document)
            if value in (None, "") and not self.values:  # only a query has no expected values
                raise ValueError(f"the field that {key} selects is empty")
            return value
        import jmespath
        from jmespath.exceptions import JMESPathTypeError

        try:
            value = jmespath.search(_fill_placeholders(self.expression, placeholders), document)
        except JMESPathTypeError, TypeError:  # their text may quote the whole response
            raise ValueError(
                f"a field in the {key} expression is missing or has an unexpected type"
            ) from None
        if value is None:  # a misspelt field must not pass the check
            raise ValueError(f"the {key} expression matched nothing in the response")
        return value

    def evaluate_value(self, value: Any, placeholders: Mapping[str, str]) -> tuple[bool, str]:
        """Return whether the selected value passes the check, and a message suffix that shows the
        value."""
        text = value if isinstance(value, str) else json.dumps(value)
        if self.expression:
            passed = value is False or value in ("", [], {})
            return passed, "" if passed else f" with {text[:_MAX_REASON_CHARS]}"
        expected = [_fill_placeholders(candidate, placeholders) for candidate in self.values]
        expected = (
            [candidate.lower() for candidate in expected] if isinstance(value, bool) else expected
        )
        display_value = (
            "(an object or array)" if isinstance(value, dict | list) else text[:_MAX_VALUE_CHARS]
        )
        return text in expected, f" with {self.pointer} = {display_value}"


def _split_selector_and_values(text: str) -> tuple[str, str]:
    """Split a check at its equals sign, into ``PATH[#POINTER]`` and the expected values.

    A query string may contain ``==``, in a filter or in base64. So ``==`` without an adjacent space
    is a separator only before HTTP statuses or after a pointer.
    """
    for separator in _SEPARATORS:
        if match := re.search(separator, text):
            return text[: match.start()], text[match.end() :]
    path, hash_sign, rest = text.partition("#")
    pointer, _, expected = rest.partition("==")
    return path + hash_sign + pointer, expected


def _fill_placeholders(text: str, placeholders: Mapping[str, str]) -> str:
    return PLACEHOLDER.sub(lambda match: placeholders[match[1]], text)


def _validate_path(path: str) -> str:
    """Return the path unchanged, or raise ``ValueError`` if it's invalid with sample values filled
    in."""
    if not re.fullmatch(PATH, PLACEHOLDER.sub("1", path)):
        raise ValueError(f'has an invalid path {path!r}. Use a path such as "/status"')
    return path


def _validate_expression(expression: str) -> str:
    """Return the expression unchanged, or raise ``ValueError`` if it isn't valid JMESPath."""
    import jmespath  # botocore brings it

    try:
        jmespath.compile(PLACEHOLDER.sub("1", expression))
    except ValueError as error:
        raise ValueError(
            f"has an invalid JMESPath expression: {str(error).splitlines()[0]}"
        ) from None
    return expression
