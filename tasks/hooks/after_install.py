"""Hook ``AfterInstall``: checks that every green task runs, is healthy and has no vote."""

from __future__ import annotations

from tasks.hooks import build_hook_handler

handler = build_hook_handler(
    "AfterInstall", lambda app, invocation: app.checks.after_install(invocation.deployment)
)
