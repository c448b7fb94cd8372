"""The guard's part of the crash matrix, which has its own invariant checks.

It models ECS's rolling scheduler for different service layouts and deployment percentages, and
denies any call that a function's role doesn't allow. Its faults include bad versions, moved tags,
irreversible data migrations, task retirements, instance draining, lost events and DynamoDB outages.
It uses the default configuration, and injects faults whether or not the guard is ready for them.

A quorum loss that the guard couldn't have prevented is counted separately, as one of the known
exceptions in docs/concepts/guarantees.md. The tests list the seeds in which this happens, and fail
if any other seed loses the quorum.

``--engine attended`` runs each scenario twice: once without a guard, and once with a guard and a
simulated operator who follows its advice. ``attended.py`` fails the scenario if the guarded run has
a worse outcome, unless a known exception applies. Scenarios where the unguarded cluster ends
without a quorum are counted separately.

The attended scenarios, including those from ``everyday.py``, deploy a new image, change a security
group or just force a redeployment. They update the services either together or one by one, and
continue after a quorum loss. A scenario can include hung nodes, a healthy node that the guard can't
reach, slow task starts, a bad secret, a retirement, a zone without capacity, failing snapshots, or
locks that ECS won't renew. If the cluster starts out healthy, the simulated operator may not
respond at all. In that case, the two runs are compared only on quorum loss and data loss.
"""
