"""Compares the safeguards in a configuration file with those of the deployed stacks."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

UPDATE_STACKS = "update the stacks with `quorumshift install` or the CDK"
NOT_COMPARED = "?"
"""Stands in for the hash of a task setting whose value is a CDK token."""


@dataclass(frozen=True, slots=True)
class Safeguards:
    """The settings that protect a deployment. Requests and executions store them as JSON.

    ``steps`` and ``checks`` map the name of each pre-deploy step and check to a hash of its
    definition. ``alarms`` is ``None`` if the alarms aren't being compared. ``environment`` is
    ``environment.name``.
    """

    steps: Mapping[str, str] = field(default_factory=dict)
    checks: Mapping[str, str] = field(default_factory=dict)
    approve: tuple[str, ...] = ()
    irreversible: bool = False
    freeze: tuple[str, ...] = ()
    bake: bool = False
    alarms: tuple[str, ...] | None = None
    trial: bool = False
    snapshots: bool = False
    tolerance: int = 0
    minimum_voters: int = 0
    environment: str = ""
    checksums: bool = False

    def without_overrides(self, request_keys: Collection[str]) -> Safeguards:
        """Leave out the safeguards that a request with these keys sets or turns off itself."""
        return replace(
            self,
            steps={} if "skipPreDeploy" in request_keys else self.steps,
            approve=() if "approval" in request_keys else self.approve,
            irreversible=self.irreversible and "irreversible" not in request_keys,
            freeze=() if "overrideFreeze" in request_keys else self.freeze,
        )

    def list_missing_from(self, deployed: Safeguards) -> list[str]:
        """Name each of these safeguards that ``deployed`` lacks."""
        lacks = {
            "deployment.approve": set(self.approve) - set(deployed.approve),
            "deployment.irreversible": self.irreversible and not deployed.irreversible,
            "deployment.freeze": set(self.freeze) - set(deployed.freeze),
            "deployment.bake_minutes": self.bake and not deployed.bake,
            "alarms.own": deployed.alarms is not None
            and set(self.alarms or ()) - set(deployed.alarms),
            "trial.requests": self.trial and not deployed.trial,
            "raft.snapshot_days": self.snapshots and not deployed.snapshots,
            "raft.checksums": self.checksums and not deployed.checksums,
            "raft.tolerance": self.tolerance > deployed.tolerance,
            "raft.minimum_voters": self.minimum_voters > deployed.minimum_voters,
        }
        return [
            *(f'pre-deploy step "{name}"' for name in _list_changed(self.steps, deployed.steps)),
            *(f'check "{name}"' for name in _list_changed(self.checks, deployed.checks)),
            *(key for key, is_missing in lacks.items() if is_missing),
        ]


def _list_changed(wanted: Mapping[str, str], deployed: Mapping[str, str]) -> list[str]:
    """Return the names of the wanted steps or checks that are missing or different in the
    stacks."""
    return [name for name, definition in wanted.items() if deployed.get(name) != definition]
