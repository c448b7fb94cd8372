"""The Lambda handlers: one module for each state and each lifecycle hook.

A handler parses its event, calls a use case, and returns JSON. A path such as ``$.revision`` in a
docstring is where Step Functions stores that result in the execution's data. *Blue* means the old
tasks and *green* the new ones. The *handover* moves the Raft votes from blue to green.

These handlers serve the blue/green engines, ``codedeploy`` and ``ecs``. The ``rolling`` engine
shares those that build and notify, and has its own in the guard's package.
"""
