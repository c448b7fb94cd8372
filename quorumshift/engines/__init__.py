"""The mechanisms that replace a service's tasks. ``base`` defines their interface.

``codedeploy`` and ``ecs`` are the blue/green engines, which share the code in ``blue_green``.
The guard's engine is in ``quorumshift_guard``. Use ``quorumshift.registry`` to look up an engine.
"""
