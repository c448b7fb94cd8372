"""Hook ``BeforeInstall``: checks that the cluster is healthy and stable, and locks votes."""

from __future__ import annotations

from tasks.hooks import build_hook_handler

handler = build_hook_handler(
    "BeforeInstall",
    lambda app, invocation: app.checks.allow_degraded(invocation.allows_degraded).before_install(
        invocation.deployment
    ),
)
