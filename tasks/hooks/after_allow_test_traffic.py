"""Hook ``AfterAllowTestTraffic``: checks that green answers real requests.

A deployment that needs an approval waits here, until the operator approves or rejects it.
"""

from __future__ import annotations

from tasks.hooks import build_hook_handler

handler = build_hook_handler(
    "AfterAllowTestTraffic",
    lambda app, invocation: app.approval_gate.before_traffic(
        app.deployments.describe(invocation.deployment),
        invocation.execution,
        app.checks.after_allow_test_traffic,
    ),
)
