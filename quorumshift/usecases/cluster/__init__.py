"""Observes the nodes, locks the voters, and moves the votes. The other jobs build on this package.

The state machine in ``workflows/handover.py`` moves the votes, for a deployment, a rollback or a
repair. It repeats ``tasks/observe.py``, ``tasks/plan.py`` and ``tasks/act.py``.

``domain/cluster/health.py`` decides whether a cluster is healthy, ``domain/handover/`` plans each
step, and ``domain/reconciler/bootstrap.py`` chooses the first voters of a new cluster.

====================  ================================================================
``observer``          Observes the cluster, and waits until it's healthy
``vote_locks``        Takes, renews and releases the voters' task protection
``plan``              Plans a handover's next step, and explains how a handover ended
``handover``          Applies that step, and checks whether blue may stop
``copy_checks``       Compares the members' data before a vote moves
``missing_rollback``  Detects a deployment that ended without a rollback
``bootstrap``         Starts a new cluster, once
``cluster_warnings``  Collects the warnings for ``status`` and the periodic reconciler
``alerts``            Alerts the operator to a cluster's problems
====================  ================================================================

The tests are in ``tests/usecases/cluster/``, ``tests/domain/cluster/``, ``tests/domain/handover/``
and ``tests/tasks/test_handover_tasks.py``. ``tests/crash/test_bootstrap.py`` tests the bootstrap.
"""
