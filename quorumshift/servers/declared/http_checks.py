"""Parses the questions of a declaration, and says what an answer means."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from quorumshift.servers.mapping import PATH, PLACEHOLDER, POINTER, pick

_UNLESS = " unless "
_SEPARATORS = (r"\s+==?\s*", r"==?\s+", r"==(?=[25]\d\d(\s*\|\s*[25]\d\d)*$)")
_QUOTED = r"\"[^\"]*\"|'[^']*'"
_LONGEST_VALUE, _LONGEST_REASON = 40, 160
_FORMS = 'must be a check such as "/ready", "/ready = 204" or "/health#/status = green"'


class HttpCheck(NamedTuple):
    """One request, and what is read of its JSON.

    ``PATH[#POINTER][ = A | B]``: yes if the field, or without a pointer the status, has one of the
    ``values``. ``PATH unless EXPRESSION``: yes if the request succeeds, and that JMESPath
    expression finds only ``false`` or something empty. What else it finds is the reason.
    """

    path: str
    pointer: str = ""
    values: tuple[str, ...] = ()
    expression: str = ""

    @classmethod
    def parse(cls, text: str) -> HttpCheck:
        """Raises ``ValueError`` with the rest of a sentence that begins with the key."""
        text = text.removeprefix("GET ")
        if _UNLESS in text:
            path, _, expression = text.partition(_UNLESS)
            return cls(_path(path.strip()), expression=_compiled(expression))
        where, wanted = _split(text)
        path, mark, pointer = where.partition("#")
        values = tuple(filter(None, (one.strip().strip("\"'") for one in wanted.split("|"))))
        unquoted = re.sub(_QUOTED, "", wanted)
        if re.search(r"\s[!<>~]|#.*[!<>~]$|[!<>]$", where) or re.search(", | or ", unquoted):
            raise ValueError(
                'can only list passing values, as in "= green | yellow". Quote any value that '
                "contains a comma"
            )
        if not re.fullmatch(f"{PATH}({POINTER})?", PLACEHOLDER.sub("1", where)):
            raise ValueError(_FORMS)
        if mark and not values:
            raise ValueError(f'must specify the expected value, as in "{where} = true"')
        if not mark and not all(re.fullmatch(r"[25]\d\d", one) for one in values):
            raise ValueError(
                'must list HTTP status codes, or include a JSON pointer such as "#/status"'
            )
        return cls(path, mark + pointer, values or ("200",))

    @classmethod
    def of_value(cls, text: str) -> HttpCheck:
        """Parse ``PATH#POINTER`` or ``PATH#EXPRESSION``, which asks for a value."""
        path, _, rest = text.removeprefix("GET ").partition("#")
        if not rest or " = " in rest:
            raise ValueError(
                'must select a value, as in "/status#/name" or "/cluster#members[].name"'
            )
        if rest.startswith("/"):
            return cls(_path(path), f"#{rest}")
        return cls(_path(path), expression=_compiled(rest))

    @property
    def reads_json(self) -> bool:
        """Whether the status is not enough."""
        return bool(self.pointer or self.expression)

    def value_in(self, document: Any, key: str, own: Mapping[str, str]) -> Any:
        """Return what it points at. ``own``: the node's values for the placeholders. Raises
        ``ValueError``."""
        if self.pointer:
            found = pick(key, self.pointer, document)
            if found in (None, "") and not self.values:
                raise ValueError(f"the field that {key} selects is empty")
            return found
        import jmespath
        from jmespath.exceptions import JMESPathTypeError

        try:
            found = jmespath.search(_filled(self.expression, own), document)
        except (JMESPathTypeError, TypeError):  # their text may quote the whole response
            raise ValueError(
                f"a field in the {key} expression is missing or has an unexpected type"
            ) from None
        if found is None:  # a misspelt field must not mean yes
            raise ValueError(f"the {key} expression matched nothing in the response")
        return found

    def meaning(self, value: Any, own: Mapping[str, str]) -> tuple[bool, str]:
        """Return whether a value means yes, and how to say what was found."""
        word = value if isinstance(value, str) else json.dumps(value)
        if self.expression:
            yes = value is False or value in ("", [], {})
            return yes, "" if yes else f" with {word[:_LONGEST_REASON]}"
        wanted = [_filled(one, own) for one in self.values]
        wanted = [one.lower() for one in wanted] if isinstance(value, bool) else wanted
        shown = "(an object or array)" if isinstance(value, dict | list) else word[:_LONGEST_VALUE]
        return word in wanted, f" with {self.pointer} = {shown}"


def _split(text: str) -> tuple[str, str]:
    """Split a question into where to look and the values. A query may hold ``==``, as a filter or
    base64 does. So without a space that separates only before statuses, or after a pointer."""
    for separator in _SEPARATORS:
        if found := re.search(separator, text):
            return text[: found.start()], text[found.end() :]
    path, mark, rest = text.partition("#")
    pointer, _, wanted = rest.partition("==")
    return path + mark + pointer, wanted


def _filled(text: str, own: Mapping[str, str]) -> str:
    return PLACEHOLDER.sub(lambda found: own[found[1]], text)


def _path(path: str) -> str:
    if not re.fullmatch(PATH, PLACEHOLDER.sub("1", path)):
        raise ValueError(f'has an invalid path {path!r}. Use a path such as "/status"')
    return path


def _compiled(expression: str) -> str:
    import jmespath  # botocore brings it

    try:
        jmespath.compile(PLACEHOLDER.sub("1", expression))
    except ValueError as error:
        raise ValueError(
            f"has an invalid JMESPath expression: {str(error).splitlines()[0]}"
        ) from None
    return expression
