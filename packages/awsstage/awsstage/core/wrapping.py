"""Wraps moto's methods with additional behaviour."""

import functools
from collections.abc import Callable
from typing import Any

from awsstage.core.patching import check_signature


def wrap_moto_method(owner: type, name: str, parameters: str, around: Callable[..., Any]) -> None:
    """Make ``owner.name`` call ``around(original, self, …)``, with ``original`` bound to ``self``.

    A second simulation in the same process replaces the first one's wrapper, so ``original`` is
    always moto's own method. Raises ``MotoChanged`` unless that method has these space-separated
    ``parameters``.
    """
    current = check_signature(owner, name, parameters)
    original = getattr(current, "__wrapped__", current)

    @functools.wraps(original)
    def method(self: Any, *args: Any, **kwargs: Any) -> Any:
        return around(functools.partial(original, self), self, *args, **kwargs)

    setattr(owner, name, method)
