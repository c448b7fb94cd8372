"""The tests of the blue/green pipeline, and of the code that both modes share.

A folder here tests the source folder of the same name. For example, ``usecases/backups/`` tests
``quorumshift/usecases/backups/``, and ``infra/``, ``tasks/``, ``workflows/``, ``docs/`` and
``benchmarks/`` test the folders at the repository's root. The guard's own tests are in
``packages/guard/guard_tests``. These folders have no counterpart in the source:

On a simulated clock:

- ``crash/``: simulated deployments with injected faults. Many other tests use its ``World``.
- ``cli/simulated/``: runs the real commands against that simulation.

Against the simulated AWS, mostly with real servers:

- ``rehearsal/``: ``packages/rehearsal``, and whole deployments under load.
- ``service_lifecycle/``: a service from ``init`` and ``install`` to a restore and ``uninstall``.
- ``etcd_clients/``: etcd's client libraries, while the cluster is being deployed.
- ``images/``: image builds, with a real builder and registry.
- ``shipped_configurations/``: ``doctor``, on every starter and every example in the manual.
- ``terminal_display/``: how each command looks in an 80-column terminal.
- ``servers/examples/``, ``servers/packages/``: the Go, Rust and Python code in ``examples/http``.

What we publish:

- ``github/``: ``action.yml``'s shell steps and the workflows in ``.github``.
- ``releases/``: upgrades from earlier releases, and the data that they stored.
- ``wheels/``: the built wheels, installed outside the checkout.

Tools for the tests:

- ``suites.py`` selects the tests that run, and ``parts/`` groups the heavy ones into jobs.
- ``iam/`` checks a test's AWS calls with an independent policy evaluator.
- ``testdata/`` has sample configurations, recorded responses and golden files.
"""
