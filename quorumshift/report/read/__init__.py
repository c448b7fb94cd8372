"""Reads AWS into the documents of ``report.model``. No other part of a screen sees raw JSON, or
knows whether the service has a blue/green pipeline or a guard."""
