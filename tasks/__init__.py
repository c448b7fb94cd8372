"""The Lambda handlers: one module for each state and each lifecycle hook.

A handler parses its event, calls a use case, and returns JSON. A path such as ``$.revision`` in a
docstring is where Step Functions stores that result in the execution's data. *Blue* means the old
tasks and *green* the new ones. The *handover* moves the Raft votes from blue to green.

Each job has its logic in a package of ``quorumshift/usecases/``. A handler gets the shared objects
from ``wiring()``, and its job's from ``wiring().job``.

Deploying (``workflows/deploy.py``, ``usecases/deployment``)
    - Prepare: ``validate_request``, ``claim_service``, ``make_room``, ``start_build``,
      ``poll_build``, ``register_task_definition``, ``verify_raft``, ``run_pre_deploy``,
      ``run_command_step``
    - Deploy: ``create_deployment``, ``hooks/``, ``poll_deployment``, ``wake``, ``verify_outcome``
    - Roll back: ``stop_deployment``, ``poll_rollback``, ``verify_rollback``
    - Notify: the ``notify_*`` modules, and ``slack``
Moving the votes (``workflows/handover.py``, ``usecases/cluster``)
    ``observe``, ``plan``, ``act``, ``answer_succeeded``, ``conclude``
Backups (``usecases/backups``)
    ``save_snapshot``
Repairs between deployments (``usecases/repairs``)
    ``keep``, ``reconcile``, ``watchdog``
Recovery (``usecases/recovery``)
    ``recover``
CloudFormation's custom resources
    ``check_update``, ``fill_secrets``

These handlers serve the blue/green engines, ``codedeploy`` and ``ecs``. The ``rolling`` engine
shares those that build and notify, and has its own in the guard's package.
"""
