"""Defines the memory of the Lambda functions that save and restore snapshots.

They stream the snapshot, so they need little memory. But Lambda allocates CPU time in proportion to
memory, so the setting decides how large a snapshot fits in a function's 15 minutes.
"""

KEY = "functions.snapshot_memory"
DEFAULT_MEGABYTES = 512
"""The most that some new AWS accounts allow."""
ONE_VCPU_MEGABYTES = 1769
"""Lambda Developer Guide, "Configure Lambda function memory"."""
TIMEOUT_ADVICE = (
    f"To give the Lambda function more CPU, raise {KEY} ({ONE_VCPU_MEGABYTES} is a whole vCPU) and "
    "update the stacks"
)
