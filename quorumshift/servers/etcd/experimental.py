"""Finds the ``ETCD_EXPERIMENTAL_*`` variables, which etcd 3.7 ignores, and their replacements.

The launcher's archive includes this module, so it can import only the standard library.
"""

from __future__ import annotations

from collections.abc import Iterable

REMOVED_IN = (3, 7)
_PREFIX = "ETCD_EXPERIMENTAL_"
_FEATURE_GATES = {
    "COMPACT_HASH_CHECK_ENABLED": "CompactHashCheck",
    "ENABLE_LEASE_CHECKPOINT": "LeaseCheckpoint",
    "ENABLE_LEASE_CHECKPOINT_PERSIST": "LeaseCheckpointPersist",
    "INITIAL_CORRUPT_CHECK": "InitialCorruptCheck",
    "STOP_GRPC_SERVICE_ON_DEFRAG": "StopGRPCServiceOnDefrag",
    "TXN_MODE_WRITE_WITH_SHARED_BUFFER": "TxnModeWriteWithSharedBuffer",
}
"""The settings that became feature gates (``etcd --help`` in 3.6). Others lost their prefix."""


def list_experimental(variables: Iterable[str]) -> list[str]:
    return sorted(name for name in variables if name.startswith(_PREFIX))


def describe_replacement(variable: str) -> str:
    """Say how to replace one experimental variable. Each replacement works from etcd 3.6 on."""
    setting = variable.removeprefix(_PREFIX)
    if setting == "ENABLE_V2V3":  # the v2 API is gone
        return f"remove {variable}"
    if gate := _FEATURE_GATES.get(setting):
        return f"replace {variable} with {gate}=true (or false) in ETCD_FEATURE_GATES"
    return f"rename {variable} to ETCD_{setting.replace('CATCH_UP', 'CATCHUP')}"
