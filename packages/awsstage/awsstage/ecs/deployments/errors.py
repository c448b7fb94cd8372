"""The exceptions that end a service deployment early."""

ROLLED_BACK = "Service deployment rolled back because"


class Failed(Exception):
    """The deployment must roll back. The message becomes its ``statusReason``."""


class Stopped(Exception):
    """The deployment must stop without undoing anything."""


class Deleted(Exception):
    """The deployment's service was deleted, which also deletes the deployment."""


def build_failure(reason: str, *, rollback: bool) -> Failed | Stopped:
    """Return the exception that ends a deployment when an alarm or the circuit breaker triggers."""
    if rollback:
        return Failed(f"{ROLLED_BACK} {reason}")
    return Stopped(f"Service deployment stopped because {reason}")
