"""The guard's tests. They build on the harnesses in the repository's ``tests`` folder.

A folder here tests the package of the same name in ``quorumshift_guard``. ``cli/`` and ``report/``
also test what the shared commands and screens do for a guard. These folders have no counterpart:

- ``crash/``: the guard's crash matrix, and the simulated ECS that most other tests use.
- ``simulations/``: whole scenarios on that simulation, with the real commands and handlers.
- ``model_checks/``: exhaustive searches for a sequence of events that loses the quorum.
- ``rehearsal/``: deployments of real servers, against the simulated AWS.
- ``deployment_tools/``: deployments that OpenTofu, the AWS CLI and other tools start.

A test that runs in both modes stays in ``tests``, and its cases for the guard have the ``guard``
marker (see ``tests/suites.py``).
"""
