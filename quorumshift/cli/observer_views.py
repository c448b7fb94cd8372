"""Implements ``Views`` for a guard in observe-only mode, which reports but never locks a task."""

from __future__ import annotations

import argparse
import contextlib
import math
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.backups import read_snapshot_status
from quorumshift.cli.guard_fleet import build_guard_inputs, find_table_gap
from quorumshift.cli.guard_views import GuardViews
from quorumshift.cli.service import tell
from quorumshift.domain.errors import Transient
from quorumshift.domain.observe_only_text import HOW_TO_GUARD, NOT_GUARDED, REFUSAL
from quorumshift.domain.serialization import to_json
from quorumshift.guard.decisions.observe_only_summary import (
    advice_for,
    build_sample,
    describe_condition,
)
from quorumshift.guard.model.journals import Journal

if TYPE_CHECKING:
    from quorumshift.domain.cluster.observation import ClusterObservation
    from quorumshift.domain.reconciler.gaps import ProtectionGap
    from quorumshift.guard.command_ports import Hold
    from quorumshift.report.nodes import NodeRow

_ALLOWED_COMMANDS = (
    *("status", "verify", "plan", "history", "report", "watch", "snapshot"),
    *("doctor", "policy", "probe", "install", "uninstall"),
)
"""The commands that leave the cluster alone. A new one is refused until it is listed."""


class ObserverViews(GuardViews):
    def why_refused(self, command: str) -> str:
        """Return why this command isn't allowed in observe-only mode, or an empty string if it is.

        ``unlock`` is allowed while any task still has a lock that an active guard left behind.
        """
        if command in _ALLOWED_COMMANDS:
            return ""
        if command == "recover" and self.service.configuration.raft.snapshot_days:
            return ""  # it only prints the steps
        services = self.service.settings.ecs_services if command == "unlock" else ()
        # With an infinite time limit, this lists every lock.
        if any(self.service.protection.list_expiring_locks(name, math.inf) for name in services):
            return ""
        return f"nothing was changed: {REFUSAL}"

    def describe_health(
        self, observation: ClusterObservation, gaps: Sequence[ProtectionGap]
    ) -> dict[str, Any]:
        """Return the ``status`` keys for the quorum, problems (``gaps``) and advice (``next``).

        If nothing is wrong, the advice explains how to start guarding the cluster.
        """
        guard_observation, settings = build_guard_inputs(
            self.service, observation, self._reader.services()
        )
        sample = build_sample(guard_observation, settings)
        gap = find_table_gap(self._deployments)  # the other gaps are about locks
        advice = advice_for(sample) or (f"{gap.fix}. {gap.cause}" if gap else "")
        fields = {"gaps": to_json((gap,) if gap else ()), "quorum": sample.quorum}
        if advice and sample.down:  # a node without a task may have no row
            advice += f". {describe_condition(sample, guard_observation)}"
        if advice:
            return fields | {"next": advice}
        if not sample.nodes:  # `install` needs nodes that answer
            return fields | {"next": "nothing; the cluster is scaled to zero", "nextCommand": None}
        return fields | {"next": f"to guard the cluster, {HOW_TO_GUARD}", "nextCommand": None}

    def complete_status(
        self, status: dict[str, Any], nodes: tuple[NodeRow, ...], hold: Hold | None
    ) -> tuple[dict[str, Any], tuple[NodeRow, ...]]:
        """Add the guard's latest report on what it observed to the ``status`` document.

        The fields about locks, holds and pauses are cleared, because they don't apply in this mode.
        """
        report = "unknown: cannot read the guard's DynamoDB table"
        state = None
        with contextlib.suppress(Transient):
            state = self._deployments.store.named(Journal.SIGHTINGS).read()
            report = state.report if state else ""
        nodes = tuple(replace(row, why_unlocked="") for row in nodes)
        return status | {
            "observeOnly": True,
            "snapshots": to_json(read_snapshot_status(self.service)),
            "observed": report,
            # The services that are being deployed. `tally` exists only during a deployment.
            "observing": [*state.tally.services] if state and state.tally else [],
            "nodes": status["nodes"] and to_json(nodes),
            "risk": " ".join(f"{risk}." for risk in self._reader.risks()),
            "hold": None,
            "unlock": None,
            "paused": "",
        }, nodes

    def render_plan(self, options: argparse.Namespace) -> tuple[str, bool | None]:
        tell(
            f"{NOT_GUARDED} This plan shows what the guard would do if you turned off "
            "deployment.observe_only."
        )
        return super().render_plan(options)

    def why_uninstall_must_wait(self) -> str:
        """Return no reason, because no deployment depends on an observe-only guard."""
        return ""


VIEWS = ObserverViews
