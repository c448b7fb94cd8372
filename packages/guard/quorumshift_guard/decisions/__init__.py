"""Decides what the guard does next. Nothing here does I/O or reads a clock.

``routines`` lists the ``duties`` to run for a poll, an event and the schedule. Each duty returns
actions, ``results`` records their outcomes, and ``pacing`` decides when to observe again.

Every action on a node comes from :func:`decision.decide`, which takes one observation and asks:

1. ``change``: which deployment is ECS running now, and in which direction?
2. ``evidence``, ``node_history``, ``waits`` and ``verdict``: has the new version failed?
3. ``gates``: which of the ``rules``, such as ``baking``, holds all nodes back?
4. ``due_nodes``: which nodes are due for replacement, and which rule holds each?
5. ``nodes``: what is the next step? It uses ``node_locks``, ``membership``, ``node_steps`` and
``wait_reasons``.
6. ``choice``: is the observation confirmed, do the members' ``copies`` of the data allow the step,
and must a request from ``drains`` come first? In an outage, ``rescue`` may release a node anyway.
7. ``completion``: is the execution finished?

``change`` also handles every other event, such as a request or a stop. ``rollbacks`` returns to
the good version, and ``watch`` monitors the voters afterwards. ``requests``, ``revisions``,
``snapshots`` and ``endings`` serve the states before and after the polls. ``identity`` recognises
the guarded cluster, ``labels`` names the nodes, and ``replacements`` annotates the tasks before the
nodes are queried.

``advice`` words the operator's next step. It relies on ``availability`` and ``outage`` (is the
cluster down?), ``problem_nodes`` and ``absences`` (which nodes need attention?), and
``current_deployment`` (which deployment is open or held?).
"""
