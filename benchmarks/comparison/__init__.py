"""Compares plain ECS, two serial scripts and the guard on thirty simulated scenarios.

- ``scenarios`` lists what happens, and how often.
- ``team`` is the CI pipeline and the operator, for each approach.
- ``cluster`` injects failures and measures downtime. Only it imports the simulation in ``tests``.
- ``report`` runs the scenarios and formats the tables.

The benchmark uses the guard only through the ``quorumshift`` command line.
"""
