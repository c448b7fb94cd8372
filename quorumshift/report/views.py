"""Chooses the engine-specific view of an execution.

The choice depends on the execution's data and not on the configuration, because the GitHub action
has no configuration, and the service may have used another engine at the time.
"""

from __future__ import annotations

from quorumshift.report.execution_data import Document
from quorumshift.report.guard_view import ROLLING_KEY, GuardView
from quorumshift.report.view import View


def choose_view(document: Document, default_view: type[View] = View) -> View:
    """Return a ``GuardView`` for a rolling deployment's data or record, or a ``default_view``."""
    return GuardView(document) if document.get(ROLLING_KEY) else default_view(document)
