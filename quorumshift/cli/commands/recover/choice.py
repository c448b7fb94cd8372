"""Handles a ``--snapshot`` that isn't among the service's snapshots.

The Lambda function may read only its own bucket. The operator copies any other snapshot there, with
their own permissions.
"""

import argparse
import shlex
from datetime import UTC, datetime
from pathlib import Path

from quorumshift.adapters.aws.account import cli_options
from quorumshift.cli.commands.recover.output import build_recover_command, build_restore_command
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.snapshots.occasions import build_copy_location
from quorumshift.report.read.snapshots import fetch_bucket_name


def explain_copy(service: Service, options: argparse.Namespace) -> bool:
    """If the snapshot is in another bucket or a local file, print the commands that copy and
    restore it. Return whether it is."""
    source = options.snapshot
    if not source.startswith("s3://"):
        if not Path(source).is_file():
            return False
        source = str(Path(source).absolute())
    bucket = fetch_bucket_name(service.live) if service.configuration.raft.snapshot_days else ""
    if not bucket or source.startswith(f"s3://{bucket}/"):
        return False
    copy = build_copy_location(bucket, f"{datetime.now(UTC):%Y-%m-%d}", options.snapshot)
    account = cli_options(service.account.region, options.profile)
    tell(
        "quorumshift recover: nothing was changed, because a snapshot must be in this service's "
        "bucket. Copy it there, and then restore the copy, which REPLACES the cluster's data:\n"
        f"  {shlex.join(['aws', 's3', 'cp', source, copy, *account])}\n"
        f"  {build_restore_command(copy, options)}"
    )
    return True


def build_not_found_error(service: Service, options: argparse.Namespace) -> InvalidRequest:
    """Build the error for a snapshot that can't be restored or copied."""
    location = options.snapshot
    if not service.configuration.raft.snapshot_days:
        return InvalidRequest(
            f"--snapshot: {location} was not found among this service's snapshots, because it has "
            "no bucket for them. Set raft.snapshot_days, run `quorumshift install`, and try again"
        )
    return InvalidRequest(
        f"--snapshot: {location} was not found among this service's snapshots. Run "
        f"`{build_recover_command(options)}` without --snapshot to list them"
    )
