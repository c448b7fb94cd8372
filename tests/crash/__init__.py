"""The crash matrix, which injects faults into simulated deployments. CONTRIBUTING.md shows how to
run it.

A deployment makes hundreds of calls, and each can fail in many ways. At about a minute per run,
rehearsals are too slow to cover them all, and a formal model would omit the retries, error handlers
and timeouts where bugs tend to be. The matrix therefore runs the real Lambda handlers on a virtual
clock. It uses greenlets rather than threads, so the same faults always produce the same run.

It injects faults into each API call of a deployment in turn. A call can be rejected, delayed, lost,
throttled, denied, duplicated or ignored. It can also return stale data or a response from a proxy
instead of the real service, or the Lambda function can die right after it. In addition, the matrix
can trigger outages, stops, alarms, scaling, task shortages, and crashed or frozen nodes at any
time. For blue/green, each random seed combines two to four faults. About three in eleven seeds
concentrate their faults in the handover, and one in thirteen in connection draining.

Throughout a run, ``invariants.py`` checks that the cluster has a quorum, that the engine can't stop
a voter, and that traffic reaches a task. At the end, ``verdict.py`` checks that the serving tasks
hold the votes, that auto scaling is restored, and that the final notification is accurate.
"""
