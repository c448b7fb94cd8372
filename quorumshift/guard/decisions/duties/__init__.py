"""The duties of the loop. ``decisions.routines`` lists which run when, and in which order.

===============  =============================================================
``steps``        steps, locks and the cluster's identity; for every routine
``deployment``   what an execution does for its deployment or rollback
``warnings``     the messages about a deployment that waits
``idle``         what a reconciler keeps up and starts
``unfollowed``   deployments without an execution: new, held or orphaned ones
``reports``      the messages about the cluster
``all_clear``    the messages which say that a trouble is over
``repair``       when the repair loop and the watch go on, and when they end
``observing``    all that a guard does while it only observes
===============  =============================================================
"""
