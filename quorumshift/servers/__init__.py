"""The servers that blue/green supports, with one package each. ``base`` defines their interface.

Those that only the guard supports are in ``quorumshift_guard.servers``. Use
``quorumshift.registry`` to look up a server.
"""
