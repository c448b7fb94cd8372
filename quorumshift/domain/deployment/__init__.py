"""Decides how a deployment starts, continues and ends.

**To see what causes a blue/green rollback, read ``poll``.** It turns each observation of the hooks,
the alarms and the cluster into the decision to wait, finish or stop. ``rollback`` then follows the
rollback to its end. ``progress`` has the types that describe a deployment under any engine.
"""
