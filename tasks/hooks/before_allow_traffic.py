"""Hook ``BeforeAllowTraffic``: checks the cluster, and that green runs what was asked for."""

from __future__ import annotations

from tasks.hooks import hook

handler = hook(
    "BeforeAllowTraffic",
    lambda w, asked: w.checks.allow_degraded(asked.allows_degraded).before_allow_traffic(
        asked.deployment
    ),
)
