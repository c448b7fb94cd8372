"""Compares a configuration file with the configuration of the deployed blue/green stacks."""

from collections.abc import Collection
from dataclasses import asdict, dataclass, replace

from quorumshift.config.configuration import Configuration
from quorumshift.config.reading import differences
from quorumshift.config.safeguards import safeguards_of_configuration
from quorumshift.config.settings import Settings
from quorumshift.domain.text import and_list


@dataclass(frozen=True, slots=True)
class Drift:
    """The configuration that is ``written`` in ``file``, and the ``deployed`` one, if known."""

    file: str
    written: Configuration
    deployed: Configuration | None

    def describe_differences(self) -> str:
        """Return a message that lists the differing keys without their values, or an empty string
        if the file matches the stacks."""
        if self.deployed is None:
            return (
                f"cannot confirm that the stacks have the settings in {self.file}, such as checks "
                "and approvals"
            )
        keys = list(differences(self.deployed, self.written))
        return f"{self.file} differs from the deployed stacks in {and_list(keys)}" if keys else ""

    def describe_missing_safeguards(self, request_keys: Collection[str] = ()) -> str:
        """Return a message that lists the safeguards, such as checks and approvals, that the file
        has but the stacks lack. It's empty if none is missing, or the stacks' settings are unknown.

        ``request_keys`` are the deployment request's keys. Safeguards that they override are
        ignored.
        """
        if self.deployed is None:
            return ""
        expected = safeguards_of_configuration(self.written).without_overrides(request_keys)
        missing = expected.list_missing_from(safeguards_of_configuration(self.deployed))
        if not missing:
            return ""
        return f"{self.file} has safeguards that the deployed stacks lack: {and_list(missing)}"


def apply_function_settings(written: Configuration, settings: Settings) -> Configuration:
    """Approximate the deployed configuration: take the ``written`` file, and replace the keys that
    control a deployment with the values from a deployed Lambda function's settings."""
    deployment = replace(
        written.deployment,
        config=settings.deployment_config,
        termination_wait_minutes=settings.termination_wait_minutes,
        bake_minutes=settings.bake_minutes,
        deadline_minutes=settings.deadline_minutes,
        irreversible=settings.irreversible,
        approve=settings.approve,
        freeze=tuple(filter(None, settings.freezes.split("; "))),
        freeze_time_zone=settings.freeze_time_zone,
    )
    trial = replace(
        written.trial,
        requests=settings.trial_requests,
        seconds=settings.trial_seconds,
        p99_ms=settings.trial_p99_ms,
    )
    # The functions know whether to save snapshots, but not how long they are kept.
    snapshot_days = max(written.raft.snapshot_days, 1) if settings.snapshots else 0
    return replace(
        written,
        checks=settings.checks,
        deployment=deployment,
        trial=trial,
        images=replace(written.images, allow=settings.images_allow),
        raft=replace(
            written.raft,
            snapshot_days=snapshot_days,
            checksums=settings.requires_checksums,
            **asdict(settings.policy),
        ),
    )
