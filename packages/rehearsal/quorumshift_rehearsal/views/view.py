"""The base class of the live views."""


class View:
    """Shows a rehearsal's progress until it's closed."""

    def close(self) -> None:
        """Stop showing progress. It's safe to call this twice."""
