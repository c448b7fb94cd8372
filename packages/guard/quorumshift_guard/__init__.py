"""The guard of rolling deployments. It builds on ``quorumshift``, which never imports it.

Begin with ``loop``, and then read ``decisions.routines``, which lists all that it does.

===============  ===========================================================================
``model``        the stored types, the events and the actions
``decisions``    what to do next; pure
``observer``     the loop's reads
``executor``     all writes, each with a line in the action log
``loop``         observe, decide, save, execute: for a poll, an event and the schedule
``deployments``  the same cycle for one event, such as a request or a stop; it needs no node
``aws``          the services, their images, the store, and the action log
``migration``    converts what earlier releases stored
``views``        the wording of the messages
===============  ===========================================================================

These packages connect it to the rest of quorumshift, which loads them through its registry.

=============  =================================================================
``engine``     the ``rolling`` engine: its keys, Lambda functions and checks
``workflows``  its two state machines
``tasks``      its Lambda handlers
``infra``      its stack, and the Terraform module
``cli``        its commands, and the GitHub action's ``wait``
``report``     its part of ``status``, ``plan`` and ``watch``
``servers``    the servers that only the guard supports
=============  =================================================================

``register_task_definition``, ``create_deployment`` and ``stop_deployment`` implement the states of
an execution around its polls.
``other_nodes`` passes the edit of the first service's task definition on to the others.
``commands`` serves ``status``, ``plan`` and ``stop``, through the interface in ``command_ports``.
``operator_overrides`` serves ``unlock`` and ``pause``.
``service_requirements`` checks whether ECS can deploy the services one node at a time.

The guard uses the same pure decision code for deployments, rollbacks, held deployments,
``replace``, scaling and reconciliation. That code treats a rollback as an ordinary deployment in
which the new version's tasks are the ones to replace.

The guard doesn't record deployments in tags on your service, because tools such as Terraform would
report them as drift. It does use tags for locks, ``unlock`` and ``replace``. Locking and unlocking
have to work even when ECS is the only AWS service that's available.
"""
