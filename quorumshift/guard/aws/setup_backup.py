"""Protects the stored service settings (see ``model.service_settings``) from the 0.4.0 CLI.

When that CLI rewrites the ``state`` item, it drops ``setups`` and each version's ``setup``. The
guard could then neither detect nor undo a network change. So the store keeps a backup in a separate
item, and reads it whenever ``state`` lacks those keys.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from quorumshift.guard.model.state import GuardState


@dataclass(frozen=True, slots=True)
class SetupBackup:
    """The parts of the state that describe service settings."""

    setups: Mapping[str, str] = field(default_factory=dict)
    """A copy of ``GuardState.setups``."""
    fingerprints: Mapping[str, str] = field(default_factory=dict)
    """``Version.setup_fingerprint`` for each ECS deployment ID."""

    @classmethod
    def of(cls, state: GuardState) -> SetupBackup:
        """Collect the settings of every version in the state."""
        # The last failed version and the earlier good ones, then the deployment's new and old ones.
        stored = [entry.versions for entry in filter(None, (state.rejected, *state.earlier))]
        if state.record:
            stored += [state.record.target_versions, state.record.versions]
        fingerprints = {
            version.deployment: version.setup_fingerprint
            for versions in (*stored, state.good)
            for version in versions.values()
            if version.deployment and version.setup_fingerprint
        }
        return cls(state.setups, fingerprints)

    def refill(self, text: str) -> str:
        """Add the dropped keys back to the JSON text of a ``state`` item."""
        state = json.loads(text, object_hook=self._refill_version)
        return json.dumps({**state, "setups": self.setups})

    def _refill_version(self, value: dict[str, Any]) -> dict[str, Any]:
        """Add the ``setup`` key to a JSON object if it's a serialized ``Version``."""
        if value.keys() >= {"revision", "deployment"}:
            return {**value, "setup": self.fingerprints.get(value["deployment"], "")}
        return value
