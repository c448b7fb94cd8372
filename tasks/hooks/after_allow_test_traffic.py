"""Hook ``AfterAllowTestTraffic``: checks that green answers real requests.

A deployment that needs an approval waits here, until the operator approves or rejects it.
"""

from __future__ import annotations

from tasks.hooks import hook

handler = hook(
    "AfterAllowTestTraffic",
    lambda w, asked: w.approval_gate.before_traffic(
        w.deployments.describe(asked.deployment), asked.execution, w.checks.after_allow_test_traffic
    ),
)
