"""Formats the documents of ``report.model`` as text. Nothing here calls AWS."""
