"""Saves snapshots, and tests that they can be restored.

**A backup is taken** by ``SnapshotSaver.save`` in ``snapshots``. It streams a voter's data from the
server's ``SnapshotSource`` (in ``servers/``) to S3. ``tasks/save_snapshot.py`` calls it before a
deployment, on a schedule, and for the CLI. The ``AfterInstall`` hook starts the test restore, and
``tasks/keep.py`` sends the alert if the scheduled snapshots fail.

The decisions are in ``domain/snapshots/``: ``backups`` says when a snapshot is due, ``retention``
which ones to delete, and ``restore_test`` what a test restore has shown. ``usecases/recovery``
restores a snapshot.

=======================  ======================================================================
``snapshots``            Saves one snapshot
``scheduled_snapshots``  Saves a snapshot when one is due, and deletes the expired ones
``backup_test``          Has a new task test-restore the latest snapshot before it gets traffic
=======================  ======================================================================

Saving a snapshot is tested in ``tests/tasks/test_deploy_tasks.py``, and with real etcd in
``tests/servers/etcd/test_snapshots.py``. The schedule and the retention are tested in
``tests/usecases/backups/``, ``tests/domain/snapshots/`` and
``tests/tasks/test_daily_snapshots.py``.
``tests/servers/examples/test_backup_test.py`` runs the test restore with real servers.
"""
