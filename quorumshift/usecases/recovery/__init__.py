"""Restores a cluster that has lost its quorum or its data.

Only an operator starts a recovery. ``quorumshift recover`` invokes ``tasks/recover.py`` once to
show the plan, and again to carry out the plan that the operator has confirmed.

The decisions are in ``domain/recovery/``: ``quorum_recovery`` chooses between a survivor and a
snapshot, and ``overwrite`` has the steps for a working cluster. ``domain/snapshots/refusals.py``
rejects a snapshot that can't work. The task's launcher then restarts the server.

==================  ==================================================================
``recover``         Plans the recovery, and restarts a survivor or restores a snapshot
``overwriter``      Replaces the data of a working cluster with a snapshot
``restore_checks``  Checks that a restore can work, before anything changes
``recovery_lock``   Lets only one recovery run at a time
==================  ==================================================================

The tests are in ``tests/usecases/recovery/`` and ``tests/domain/recovery/``.
``tests/launcher/restore/`` runs whole restores with faults, and ``tests/cli/test_recover.py`` tests
the command.
"""
