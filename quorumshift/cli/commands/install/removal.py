"""Removes all the stacks, which deletes the service if they created it.

The *pipeline* is the stack that runs deployments, which may be a guard. An *adopted* service is one
that the stacks didn't create, and it keeps running. An *obstacle* is a reason to refuse the
command.
"""

import contextlib
from collections.abc import Sequence
from datetime import UTC, datetime

from quorumshift.adapters.aws.functions import RecoverFunction
from quorumshift.cli.commands.install.blue_green_state import (
    check_no_deployment,
    copy_with_deployed_configuration,
    read_stacks,
)
from quorumshift.cli.commands.install.first_image import delete_bucket
from quorumshift.cli.commands.install.installer import SLOW_DELETION_NOTE, Installer
from quorumshift.cli.commands.install.stranding import check_not_stranded
from quorumshift.cli.commands.install.unfinished import has_never_served
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.cli.snapshot_saving import describe_final_snapshot, save_snapshot
from quorumshift.domain.errors import InvalidRequest, MissingResource, ObservationFailed
from quorumshift.domain.recovery.quorum_recovery import WriteStop
from quorumshift.domain.snapshots.occasions import Occasion
from quorumshift.function_specs import MAX_LAMBDA_TIMEOUT_SECONDS, build_configured_specs
from quorumshift.install import creation, final_snapshot, removal_checks
from quorumshift.install.changes import Obstacle, ResourceChange, StackEnding
from quorumshift.install.service_stacks import LOAD_BALANCER, ServiceStacks
from quorumshift.install.teardown import Teardown
from quorumshift.names import RECOVER
from quorumshift.report.read.live_service import LiveService

_SKIP_SNAPSHOT_HINT = "To continue without one, add --no-snapshot."


def uninstall(service: Service) -> int:
    """Delete the stacks and their package bucket, and return the exit code."""
    installer = Installer("uninstall", service)
    confirmed_name = service.options.delete_service
    if confirmed_name not in (None, installer.name):
        origin = service.names.stack if service.options.guard else service.options.config
        raise InvalidRequest(
            f"--delete-service {confirmed_name} doesn't match service.name in {origin}, which is "
            f"{installer.name}. Check the name and the file"
        )
    installed = read_stacks(installer)
    if installed.stacks:
        return _Removal(installer, installed).run()
    if not service.options.dry_run:
        delete_bucket(installer)
    message = f"Nothing to uninstall: {installer.name} has no stacks in this account and region."
    return installer.print_result(StackEnding.UNCHANGED, (), message)


class _Removal:
    """One run of ``uninstall``. The installed stacks determine what is deleted, even if the
    configuration file has changed since."""

    def __init__(self, installer: Installer, installed: ServiceStacks) -> None:
        self._installer = installer
        self._installed = installed
        self._options = installer.options
        self._service = (
            copy_with_deployed_configuration(installer.service)
            if installed.pipeline
            else installer.service
        )
        self._ecs_service = installed.describe_ecs_service(self._service.client("ecs"))
        self._name = installed.names.service
        self._has_never_served = has_never_served(installer, installed)
        """If so, there's no data to save or protect."""
        self._earlier_snapshot = (
            None
            if installed.pipeline
            else final_snapshot.find_final_snapshot(installer.bucket, self._service.client("s3"))
        )
        """The final snapshot of an earlier run, which has already deleted the pipeline."""

    def run(self) -> int:
        """Preview and confirm the removal, save a final snapshot if needed, delete the stacks, and
        return the exit code."""
        installer = self._installer
        stacks = reversed(self._installed.stacks)
        changes = [change for stack in stacks for change in stack.list_removals()]
        installer.show_config_changes()
        if obstacles := self._list_obstacles():
            return installer.refuse(obstacles)
        installer.show_changes(changes, is_update=False)
        teardown = Teardown(self._service.wiring, installer.stacks, self._installed)
        try:
            stop = self._request_write_stop()
            tell(self._describe_consequences(can_stop_writes=stop.is_possible))
            if ending := installer.confirm("Delete the stacks?"):
                return installer.print_result(ending, changes, "Nothing was changed.")
            # Saving first means that a copy exists before the cluster shrinks to one node.
            snapshot = stop.location
            if self._wants_snapshot and not snapshot:
                snapshot = save_snapshot(self._service, Occasion.FINAL)
            # The answer and the snapshot can take a long time.
            if obstacles := self._check_idle() or self._check_still_unused():
                return installer.refuse(obstacles)
            if stop.is_possible and self._installed.pipeline:
                with teardown.quietly(self._installed.pipeline):
                    snapshot = self._save_last_writes(snapshot)
        except ObservationFailed as error:
            reason = f"Could not save the final snapshot: {error}. {_SKIP_SNAPSHOT_HINT}"
            return installer.refuse([Obstacle(reason)])
        if snapshot:
            final_snapshot.record_final_snapshot(installer.bucket, snapshot)
        elif self._earlier_snapshot:
            snapshot = self._earlier_snapshot.location
        if self._has_never_served:
            self._unprotect_load_balancers()
        kept_logs = creation.list_kept_log_groups(installer.stacks, self._installed)
        tell(SLOW_DELETION_NOTE)
        with installer.explain_interruption():
            retained = teardown.run()
        delete_bucket(installer)
        return self._print_result(changes, list(dict.fromkeys(retained + kept_logs)), snapshot)

    def _request_write_stop(self, location: str = "") -> WriteStop:
        """See ``QuorumRecovery.stop_writes``. A service that is kept continues to accept writes.
        The Lambda function of an earlier release replies with a plan, which counts as a no."""
        service = self._service
        if not (
            self._wants_snapshot
            and self._installed.owns_service
            and service.configuration.raft.recovery_port
            and RECOVER in build_configured_specs(service.configuration)
        ):
            return WriteStop()
        lambdas = service.client("lambda", MAX_LAMBDA_TIMEOUT_SECONDS)
        return RecoverFunction(lambdas, service.names, tell).stop_writes(location)

    def _save_last_writes(self, location: str) -> str:
        """Stop the writes, update the final snapshot, and return its location. Raises
        ``ObservationFailed``."""
        tell(
            "Stopping the cluster's writes, and saving the last ones. If this command doesn't "
            "finish, run it again. To keep the service instead, run `quorumshift recover`, after "
            "`quorumshift install` if the deployment stack is gone."
        )
        stop = self._request_write_stop(location)
        if not stop.location:
            raise ObservationFailed(f"it would be incomplete. {stop.failure.rstrip('.')}")
        return stop.location

    @property
    def _wants_snapshot(self) -> bool:
        """Whether a final snapshot must be saved before the stacks are deleted.

        The pipeline's outputs show whether snapshots are enabled. Without a pipeline, the
        configuration decides, but only for a service that is about to be deleted.
        """
        if self._options.no_snapshot or not self._ecs_service or self._has_never_served:
            return False
        earlier = self._earlier_snapshot
        if earlier and final_snapshot.is_recent(earlier, datetime.now(UTC).timestamp()):
            return False
        if pipeline := self._installed.pipeline:
            return bool(pipeline.summary.outputs.get("Snapshots"))
        return self._installed.owns_service and bool(self._service.configuration.raft.snapshot_days)

    def _list_obstacles(self) -> list[Obstacle]:
        installed = self._installed
        account = self._service.account
        obstacles = []
        if installed.owns_service and self._options.delete_service is None:
            reason = (
                f"These stacks created the service {self._name}, so deleting them deletes it and "
                f"its data. To confirm, add `--delete-service {self._installer.name}`."
            )
            obstacles.append(Obstacle(reason))
        if self._options.delete_service and self._ecs_service and not installed.owns_service:
            reason = (
                f"The service {self._name} is adopted, so quorumshift never deletes it. To remove "
                "only the pipeline, omit --delete-service."
            )
            obstacles.append(Obstacle(reason))
        elif self._ecs_service and installed.pipeline and not installed.owns_service:
            obstacles += check_not_stranded(self._service, self._service.configuration)
        if self._wants_snapshot and not installed.pipeline:
            reason = (
                f"Cannot save a final snapshot, because stack {installed.names.stack} is missing "
                f"or incomplete. {_SKIP_SNAPSHOT_HINT}"
            )
            if self._earlier_snapshot:
                reason = (
                    f"{self._describe_earlier_snapshot()} A newer one can't be saved without stack "
                    f"{installed.names.stack}. To continue anyway, add --no-snapshot."
                )
            obstacles.append(Obstacle(reason))
        return [
            *obstacles,
            *self._check_idle(),
            *removal_checks.list_obstacles(
                account,
                self._installer.stacks,
                installed,
                ignores_protection=self._has_never_served,
            ),
        ]

    def _check_still_unused(self) -> list[Obstacle]:
        """Return an obstacle if the preview described a service that has started since."""
        if self._has_never_served and not has_never_served(self._installer, self._installed):
            reason = f"The service {self._name} may have just started. Run this command again."
            return [Obstacle(reason)]
        return []

    def _unprotect_load_balancers(self) -> None:
        for stack in self._installed.stacks:
            balancers = self._installer.stacks.list_created(stack.summary, LOAD_BALANCER)
            creation.unprotect_load_balancers(self._service.client, balancers.values())

    def _describe_earlier_snapshot(self) -> str:
        if (snapshot := self._earlier_snapshot) is None:
            return ""
        return (
            f"An earlier run saved the final snapshot {snapshot.location} at {snapshot.saved_at}, "
            "so any later writes are lost."
        )

    def _check_idle(self) -> list[Obstacle]:
        """Return an obstacle if a deployment is in progress, or if a handover is changing the
        voters of a service that will keep running."""
        if not (self._installed.pipeline and self._ecs_service):
            return []
        if not self._service.configuration.is_blue_green:  # a guard's watch outlasts a deployment
            reason = why_uninstall_must_wait(self._service.live)
            return [Obstacle(reason)] if reason else []
        if obstacles := check_no_deployment(self._service):
            return obstacles
        if not self._installed.owns_service and self._service.wiring.handovers.running():
            return [Obstacle("A handover is changing the voters. Try again in a few minutes.")]
        return []

    def _describe_consequences(self, *, can_stop_writes: bool) -> str:
        if self._has_never_served:
            return (
                f"The creation of service {self._name} never finished, and it has no healthy task. "
                "This DELETES the stacks without a snapshot, even if they have deletion protection."
            )
        if not self._ecs_service:
            return f"The service {self._name} is not running."
        if not self._installed.owns_service:
            return f"The service {self._name} keeps running, but loses its locks and its pipeline."
        backup = self._describe_earlier_snapshot() or "No final snapshot will be saved."
        if can_stop_writes:
            backup = "The cluster first stops accepting writes, and a final snapshot is saved."
        elif self._wants_snapshot:
            backup = "A final snapshot is saved first. Stop your clients, or later writes are lost."
        return f"This DELETES the service {self._name} and its data. {backup}"

    def _print_result(
        self, changes: Sequence[ResourceChange], retained: Sequence[str], snapshot: str
    ) -> int:
        """Print what was deleted and which resources remain, and return the exit code."""
        if self._ecs_service and not self._installed.owns_service:
            message = (
                f"Removed the pipeline. The service {self._name} is still running, but its "
                "deployments are no longer protected."
            )
        else:
            message = f"Deleted the stacks of {self._installer.name}."
        if snapshot:
            message += f" {describe_final_snapshot(snapshot)}"
        always_retained = "your images, task definition revisions and any adopted resources"
        notes = ["kept", *(f"  {resource}" for resource in (*retained, always_retained))]
        return self._installer.print_result(
            StackEnding.DONE, changes, message, notes=notes, kept=tuple(retained), snapshot=snapshot
        )


def why_uninstall_must_wait(service: LiveService) -> str:
    """Return why the guard can't be removed yet, or an empty string if it can. No deployment
    depends on a guard that only observes."""
    guard = service.wiring.node_by_node
    with contextlib.suppress(MissingResource):  # the services are gone
        if guard and not service.settings.observe_only and guard.is_deploying():
            return (
                "Nothing was removed, because a deployment is in progress or held. Without the "
                "locks, ECS would stop the old voters immediately. Wait for the deployment to "
                "finish, or run `quorumshift stop`."
            )
    return ""
