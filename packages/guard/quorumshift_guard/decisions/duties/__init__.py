"""The guard's *duties*: pure functions that each look after one job and return its actions.

``decisions.routines`` lists which duties run when, and in which order.

===============  =============================================================
``steps``        steps, locks and the cluster's identity; for every routine
``deployment``   what an execution does for its deployment or rollback
``warnings``     the messages about a deployment that waits
``reconciler``   the upkeep on each event and on the schedule
``backups``      monitoring of the scheduled snapshots
``unfollowed``   deployments without an execution: new, held or orphaned ones
``reports``      the messages about the cluster
``all_clear``    the messages that resolve an alert
``repair``       when the repair loop and the watch continue, and when they end
``observing``    everything that the guard does in observe-only mode
===============  =============================================================
"""
