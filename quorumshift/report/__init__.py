"""Formats status, plans and deployment history for the terminal, JSON, HTML and GitHub jobs.

``read`` turns AWS's responses into the typed documents in ``model``, and ``render`` formats those.
``web`` builds the HTML page from both, and the other modules lay out text for any command.
"""
