"""Data types and pure decision logic, with no I/O, clock or third-party libraries.

Start with ``cluster``, which checks a cluster's health from an observation, and ``handover``, which
plans how to move the votes to new nodes without losing quorum.
"""
