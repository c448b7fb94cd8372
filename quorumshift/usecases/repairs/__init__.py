"""Keeps a cluster healthy between deployments.

Three handlers start a repair: ``tasks/keep.py`` every ten minutes, ``tasks/reconcile.py`` when a
task changes state or an execution ends, and ``tasks/watchdog.py`` when an execution or a hook is
ended from outside. ``quorumshift replace`` uses ``reconcile`` too.

``domain/reconciler/periodic.py`` chooses the periodic actions, and ``domain/maintenance/plan.py``
decides when to replace the nodes that AWS is going to stop. A repair moves votes by starting a
handover, which follows ``domain/handover/between_deployments.py``.

================  ============================================================================
``periodic``      Renews locks, cleans up after executions, and alerts on what it can't repair
``reconcile``     Gives a lost task's vote to its replacement, and replaces a single node
``watchdog``      Resumes a stopped handover, fails a crashed hook, or rolls a deployment back
``maintenance``   Redeploys the service before AWS retires its tasks
``route_repair``  Repairs our listeners after CloudFormation has reset them
================  ============================================================================

The tests are in ``tests/usecases/repairs/``, ``tests/domain/reconciler/`` and
``tests/domain/maintenance/``. ``tests/tasks/`` has ``test_periodic_reconciler.py``,
``test_reconcile.py`` and ``test_watchdog.py``.
"""
