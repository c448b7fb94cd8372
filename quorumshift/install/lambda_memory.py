"""Warns when a stack update gives the snapshot functions less memory, and therefore less CPU."""

from quorumshift.adapters.aws.installed_services import InstalledService
from quorumshift.config import Configuration
from quorumshift.domain.snapshots.memory import DEFAULT_MEGABYTES, KEY


def warn_of_less_memory(installed: InstalledService | None, configuration: Configuration) -> str:
    """Return a warning if the update lowers the snapshot functions' memory to the default, as an
    upgrade from 0.8.0 does. Otherwise, return an empty string.

    ``installed`` describes the deployment stack, in either mode.
    """
    old = installed.snapshot_memory if installed else 0
    new = configuration.functions.snapshot_memory
    if not (configuration.raft.snapshot_days and new == DEFAULT_MEGABYTES < old):
        return ""
    # With 29% of a vCPU, 3 minutes can become more than 10.
    return (
        "WARNING: this update reduces the memory of the Lambda functions that save and restore "
        f"snapshots from {old} to {new} MB, which also gives them less CPU. A snapshot that can't "
        "be saved in 14 minutes blocks deployments. If your snapshots are larger than 2 GB, or "
        f"already take more than 3 minutes, set {KEY} = {old} to keep their current speed."
    )
