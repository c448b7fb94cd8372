"""Hook ``BeforeAllowTraffic``: checks the cluster, and that green runs what was asked for."""

from __future__ import annotations

from tasks.hooks import build_hook_handler

handler = build_hook_handler(
    "BeforeAllowTraffic",
    lambda app, invocation: app.checks.allow_degraded(
        invocation.allows_degraded
    ).before_allow_traffic(invocation.deployment),
)
