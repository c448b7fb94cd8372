"""Describes a restore that has begun to replace a cluster's data, and hasn't finished.

The restore records itself in the cluster, so every observation shows it. The observation then
counts as unsupported, which keeps deployments and the reconciler from changing the cluster.
``domain/recovery/overwrite.py`` describes the steps, and how ``uninstall`` uses the same record.
"""

import shlex
from dataclasses import dataclass

LASTING_ADVICE = "leave all tasks running, and run `quorumshift status` to see how to finish it"
"""The advice in alerts and in the results of deployments."""
UNINSTALL = "uninstall"
"""Takes the place of the snapshot and the target when ``uninstall`` stops the writes. It's also the
key of the event that asks for that."""
_LONGEST_RUN_SECONDS = 900
"""Lambda's time limit for the function that runs a restore."""
_EXPECTED_OUTAGE_SECONDS = 120
"""Several times as long as a large snapshot takes to load (``benchmarks/README.md``)."""


@dataclass(frozen=True, slots=True)
class Fence:
    """The record that has stopped the old cluster's writes."""

    target: str
    """The address of the only task that may start a cluster from the snapshot."""
    undo: str
    """The location of the safety snapshot, or of the final one."""
    at: int
    """When the writes were stopped, in epoch seconds."""
    holder: str = ""
    """The address of the old cluster's last member, which still has the old data."""
    holder_id: str = ""
    """That member's Raft ID."""


@dataclass(frozen=True, slots=True)
class UnfinishedRestore:
    """A restore that is running, or was interrupted."""

    snapshot: str
    """The location of the snapshot that is being restored."""
    fence: Fence | None = None
    """``None`` while the old cluster still accepts writes."""
    has_new_cluster: bool = False
    """Whether the restored member responds. The observation then describes its cluster."""
    began: int = 0
    """When the cluster was marked, in epoch seconds, or 0 if the mark doesn't say."""

    def is_overdue(self, now: float) -> bool:
        """Whether a restore that was going well would be past this step by now."""
        # Beside a new cluster, saving the old one's last writes may take the rest of the run.
        allowed = _EXPECTED_OUTAGE_SECONDS if self.blocks_writes else _LONGEST_RUN_SECONDS
        return now >= (self.fence.at if self.fence else self.began) + allowed

    @property
    def is_uninstall(self) -> bool:
        """Whether the record is from ``uninstall``, so that nothing is being restored."""
        return self.snapshot == UNINSTALL

    @property
    def blocks_writes(self) -> bool:
        """Whether neither the old nor the restored cluster accepts writes."""
        return self.fence is not None and not self.has_new_cluster

    @property
    def cause(self) -> str:
        """What is happening, without a full stop."""
        effect = ", and the cluster rejects writes until it does" if self.blocks_writes else ""
        subject = "An uninstall" if self.is_uninstall else f"The restore of {self.snapshot}"
        return f"{subject} has not finished{effect}"

    @property
    def advice(self) -> str:
        """What the operator should do now. This is only for commands that have just observed the
        cluster, because it would restore the snapshot again once the restore has finished."""
        if self.is_uninstall:
            return "repeat the uninstall, or run `quorumshift recover` to keep the service"
        command = f"quorumshift recover --snapshot {shlex.quote(self.snapshot)} --overwrite"
        return f"leave all tasks running. Unless the restore is still running, run `{command}`"

    @property
    def sentence(self) -> str:
        """The cause, and advice that is still harmless if it's read much later."""
        return self.explain(LASTING_ADVICE)

    def explain(self, advice: str) -> str:
        """Return the cause and this advice as sentences."""
        return f"{self.cause}. {advice[0].upper()}{advice[1:]}."
