"""Finds the view of an execution. Its data decide, not the configuration: the GitHub action has
none, and the service may have had another engine."""

from __future__ import annotations

from quorumshift.report.execution_data import Document
from quorumshift.report.guard_view import MARK, GuardView
from quorumshift.report.view import View


def view_of(document: Document, unmarked: type[View] = View) -> View:
    """Return the view of an execution's data, or of its record."""
    return GuardView(document) if document.get(MARK) else unmarked(document)
