"""Patches moto, including its private functions, after checking that they haven't changed.

Each patch lists the parameters that its target had when the patch was written. If they differ in
the installed moto, the simulator refuses to start and names the function to review.
"""

import inspect
from importlib.metadata import version
from typing import Any


class MotoChanged(RuntimeError):
    """The installed moto differs from the version that the simulator was written for."""


def patch_moto(owner: Any, name: str, replacement: Any, parameters: str) -> Any:
    """Set ``owner.name`` to ``replacement``, and return the original.

    ``parameters`` lists the original's parameter names, separated by spaces and including ``self``.
    Raises :class:`MotoChanged` if they don't match.
    """
    original = check_signature(owner, name, parameters)
    if isinstance(inspect.getattr_static(owner, name), staticmethod):
        replacement = staticmethod(replacement)
    setattr(owner, name, replacement)
    return original


def check_signature(owner: Any, name: str, parameters: str) -> Any:
    """Return ``owner.name``. Raises :class:`MotoChanged` unless it exists and has these
    parameters."""
    full_name = f"{getattr(owner, '__module__', '')}.{getattr(owner, '__name__', owner)}.{name}"
    original = getattr(owner, name, None)
    if original is None:
        raise MotoChanged(
            f"moto {version('moto')} has no {full_name}, which the simulator needs to patch"
        )
    actual = " ".join(inspect.signature(original).parameters)
    if actual != parameters:
        raise MotoChanged(
            f"moto {version('moto')}: {full_name} has the parameters ({actual}), but the simulator "
            f"expects ({parameters}); compare the two before changing the pinned version"
        )
    return original
