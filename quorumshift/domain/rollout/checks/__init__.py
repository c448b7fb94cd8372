"""Checks of a team's own: paths, functions and metrics."""

LATE_MINUTES = 8
"""How much longer than its ``minutes`` a check may go without a yes: two minutes are not whole, and
a load balancer's metrics come about three minutes late. The last hook waits meanwhile, and the
handover needs forty minutes of its hour."""
