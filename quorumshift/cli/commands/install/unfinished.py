"""Deals with a stack that has the ECS service, and whose creation never finished.

Such a stack is either still waiting for the service's first tasks, or has been rolled back.
"""

from quorumshift.cli.commands.install.installer import Installer
from quorumshift.cli.output import tell
from quorumshift.install import creation
from quorumshift.install.changes import Obstacle
from quorumshift.install.service_stacks import ServiceStacks
from quorumshift.install.teardown import Teardown


def has_never_served(installer: Installer, installed: ServiceStacks) -> bool:
    """Return whether the service's creation never finished, and none of its tasks is healthy.

    This reads the stack and the tasks again, and returns ``False`` if it can't tell. A stack in
    ``CREATE_FAILED`` doesn't count, because without a rollback its service may have run for months.
    """
    if (unfinished := installed.unfinished) is None:
        return False
    stack = installer.stacks.describe(unfinished.summary.name)
    if stack is None or not (stack.is_being_created or stack.status.startswith("ROLLBACK_")):
        return False
    tasks = installer.watch_tasks(stack).poll()
    return tasks is not None and not tasks.has_healthy_task


def check_can_cancel(installer: Installer, installed: ServiceStacks) -> list[Obstacle]:
    """Return an obstacle if ``install`` has planned to replace a stack whose tasks were failing,
    but they may have recovered since."""
    if not installed.is_creating_service or has_never_served(installer, installed):
        return []
    reason = (
        f"The tasks of service {installed.names.service} may have become healthy in the meantime. "
        "Run this command again."
    )
    return [Obstacle(reason)]


def cancel_creation(installer: Installer, installed: ServiceStacks) -> None:
    """Delete the stack that is still waiting for its tasks, if there is one. Do this before
    updating the other stacks, which refuse some edits while the service exists."""
    stack = installed.unfinished
    if stack and stack.summary.is_being_created:
        tell(f"Cancelling the creation of stack {stack.summary.name}...")
        with installer.explain_interruption():
            retained = Teardown(installer.service.wiring, installer.stacks, installed).delete(stack)
        if leftovers := creation.list_leftovers(retained):
            tell(f"The stack kept these unused resources, which you can delete: {leftovers}.")
