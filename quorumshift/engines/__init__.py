"""The mechanisms that replace a service's tasks. ``base`` defines their interface.

``codedeploy`` and ``ecs`` are the blue/green engines, which share the code in ``blue_green``.
``rolling`` is the guard's engine. Use ``quorumshift.registry`` to look up an engine.
"""
