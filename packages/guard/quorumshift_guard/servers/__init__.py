"""The servers that only the guard supports. The others are in ``quorumshift.servers``."""
