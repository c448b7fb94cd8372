"""Says which resource of a template something went wrong with."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from awsstage.cloudformation.stack_events import add_event
from awsstage.core.loud import NotStaged, Refused


class CreationFailed(Refused):
    """One resource could not be made, changed or removed; the message says which and why."""

    code = "CREATE_FAILED"


@contextmanager
def blame(
    logical_id: str,
    kind: str,
    resources: Any,
    operation: str,
    physical_id: str = "",
    *,
    report_success: bool = True,
) -> Iterator[None]:
    """Add the event of an operation on a resource. If it fails, name the resource: the innermost,
    for they nest. ``resources``: moto's map of the stack."""
    try:
        yield
    except CreationFailed:
        raise
    except NotStaged as error:
        if error.blamed:
            raise
        blamed = NotStaged(f"{logical_id} ({kind}): {error}")
        blamed.blamed = True
        raise blamed from error
    except Exception as error:
        said = getattr(error, "message", None) or str(error) or type(error).__name__
        add_event(resources, logical_id, kind, f"{operation}_FAILED", physical_id, said)
        raise CreationFailed(f"{logical_id} ({kind}): {said}") from error
    if report_success:
        add_event(resources, logical_id, kind, f"{operation}_COMPLETE", physical_id)
