"""The typed documents behind every screen. ``--output json`` prints them, and ``quorumshift
schema`` describes them, so a field's name and description are public."""
