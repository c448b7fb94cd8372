"""Checks that an operator who does only what quorumshift prints gets out of every fault.

===============  ================================================================================
``faults``       names the faults, and the tasks and calls that they hit
``model``        adds failing tasks, ECS and the reconciler to the model of etcd and its launcher
``own_server``   changes that model into a team's own server
``real``         adds the same faults to launchers with real etcd
``terminal``     runs the real ``status`` and ``recover`` commands against either of those
``reading``      finds the instructions in a command's output
``incident``     injects one fault, follows the instructions, and checks the invariants
===============  ================================================================================

``python -m tests.launcher.restore.on_call`` runs the whole sweep, or prints one run's transcript.
"""
