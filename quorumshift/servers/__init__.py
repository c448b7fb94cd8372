"""Support for each type of server, with one package per type. ``base`` defines their interface.

``declared`` supports other servers through readiness checks in ``quorumshift.toml``. Use
``quorumshift.registry`` to look up a server.
"""
