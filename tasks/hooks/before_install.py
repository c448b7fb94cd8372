"""Hook ``BeforeInstall``: checks that the cluster is healthy and stable, and locks votes."""

from __future__ import annotations

from tasks.hooks import hook

handler = hook(
    "BeforeInstall",
    lambda w, asked: w.checks.allow_degraded(asked.allows_degraded).before_install(
        asked.deployment
    ),
)
