"""Formats a page of labelled rows."""

from collections.abc import Iterable

from quorumshift.report.wrapping import wrap_with_prefix


def format_labelled_rows(rows: Iterable[tuple[str, str]], width: int = 0) -> str:
    """Wrap each row's text beside its label, and omit the rows whose text is empty."""
    return "\n".join(
        line for label, text in rows for line in wrap_with_prefix(f"{label:<11}", text, width)
    )
