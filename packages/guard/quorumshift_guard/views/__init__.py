"""The wording of the guard's notifications.

What the commands show is with them: ``cli/guard_*.py`` and ``report/guard_*.py``.
"""
