"""Reports the result of an operation on a stack's resource, and names the resource in errors."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from awsstage.cloudformation.stack_events import add_event
from awsstage.core.unsupported import NotStaged, Refused


class CreationFailed(Refused):
    """A resource couldn't be created, updated or deleted. The message says which one, and why."""

    code = "CREATE_FAILED"


@contextmanager
def track_resource_operation(
    logical_id: str,
    kind: str,
    resources: Any,
    operation: str,
    physical_id: str = "",
    *,
    report_success: bool = True,
) -> Iterator[None]:
    """Record a stack event for the operation in the ``with`` block, such as ``CREATE_COMPLETE``.

    An error is re-raised with the resource's logical ID and type in its message. Operations can
    nest, and only the innermost resource is named. ``resources`` is moto's resource map for the
    stack.
    """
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
        reason = getattr(error, "message", None) or str(error) or type(error).__name__
        add_event(resources, logical_id, kind, f"{operation}_FAILED", physical_id, reason)
        raise CreationFailed(f"{logical_id} ({kind}): {reason}") from error
    if report_success:
        add_event(resources, logical_id, kind, f"{operation}_COMPLETE", physical_id)
