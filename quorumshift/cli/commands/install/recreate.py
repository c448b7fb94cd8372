"""``install --restore-deleted``, and what an ordinary ``install`` says about deleted resources.

Recreating uses the deployed templates, so it applies no edit or upgrade, and works whichever tool
manages the stacks.
"""

from collections.abc import Sequence

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.cli.commands.install.installer import Installer
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.config.settings import bootstrap_table
from quorumshift.doctor import inventory
from quorumshift.doctor.inventory import StackResource, find_deleted
from quorumshift.doctor.resource_types import TOPIC
from quorumshift.domain.errors import InvalidRequest, ObservationFailed, Transient
from quorumshift.domain.text import and_list, format_count
from quorumshift.install import recreation
from quorumshift.install.changes import Action, ResourceChange, StackEnding
from quorumshift.install.edits import updates_listeners
from quorumshift.install.stacks import Existing, Prepared, StackFailed

_NOT_IN_STACK = (
    "If `quorumshift doctor` reports a missing resource that the stacks don't list, add it with "
    "`quorumshift install` or the tool that manages the stacks."
)
_BOOTSTRAP_WARNING = (
    "WARNING: The bootstrap table records that the cluster exists. If every member has been lost, "
    "an empty table lets the next tasks start an empty cluster. In that case, run "
    "`quorumshift recover` afterwards to restore a snapshot."
)


def describe_deleted(installer: Installer, plans: Sequence[Prepared] | None = None) -> str:
    """Name the resources that are known to be deleted, with advice, or return an empty string.

    ``plans`` limits the search to what these updates need. Errors are ignored, because the
    permissions for these calls are optional, and ``doctor`` reports that.
    """
    service = installer.service
    try:
        with readable_errors(service.names):
            resources = inventory.read_inventory(service.client("cloudformation"), installer.name)
    except ObservationFailed, Transient:
        return ""
    if plans is not None:
        needed = {
            plan.stack.name: recreation.list_needed(plan.changes, plan.stack.template)
            for plan in plans
        }
        resources = [item for item in resources if item.logical_id in needed.get(item.stack, ())]
    return _describe(service, find_deleted(service.account.client, resources).deleted)


def _describe(service: Service, resources: Sequence[StackResource]) -> str:
    return " ".join(
        f"Deleted outside CloudFormation: {names}. To fix that, {advice}."
        for advice, names in inventory.group_by_advice(resources, service.options.profile).items()
    )


def explain_doomed_update(installer: Installer, plans: Sequence[Prepared]) -> str:
    """Return a reason to refuse an update that modifies or refers to a deleted resource, or an
    empty string. CloudFormation would fail there, and might fail to roll back too."""
    deleted = describe_deleted(installer, plans) if plans else ""
    return f"The update would fail. {deleted}" if deleted else ""


def recreate_deleted(service: Service) -> int:
    """Recreate the deleted resources that can be recreated safely, and return the exit code."""
    installer = Installer("install", service)
    # This waits for any update that an interrupted run has started.
    stacks = [*filter(None, map(installer.stacks.find, inventory.list_stack_names(installer.name)))]
    resources = inventory.read_inventory(service.client("cloudformation"), installer.name)
    if not resources:
        raise InvalidRequest(
            f"service {installer.name} has no stacks in this account and region. Check --region "
            "and --profile, or run `quorumshift install` without --restore-deleted"
        )
    search = find_deleted(service.account.client, resources)
    to_recreate = [resource for resource in search.deleted if resource.can_be_recreated]
    remaining = [resource for resource in search.deleted if not resource.can_be_recreated]
    problems = [_describe(service, remaining), search.describe_unknown()]
    changes = [
        ResourceChange(resource.stack, Action.ADD, resource.logical_id, resource.type)
        for resource in to_recreate
    ]
    if to_recreate:
        installer.show_config_changes()
        names = and_list([resource.describe() for resource in to_recreate])
        tell(f"Deleted outside CloudFormation: {names}.")
        if any(item.physical_id == bootstrap_table(service.names.store) for item in to_recreate):
            tell(_BOOTSTRAP_WARNING)
        if ending := installer.confirm("Recreate these resources?"):
            return installer.print_result(ending, changes, "Nothing was changed.")
        _recreate(installer, stacks, to_recreate)
        summary = f"Recreated {format_count(len(to_recreate), 'resource')}."
        if any(resource.type == TOPIC for resource in to_recreate):
            summary += " Confirm the topic's email subscription, and add your own ones again."
    elif any(problems):
        summary = "Nothing was changed."
    else:
        summary = f"No deleted resources were found. {_NOT_IN_STACK}"
    ending = StackEnding.DONE if to_recreate else StackEnding.UNCHANGED
    installer.print_result(ending, changes, " ".join(filter(None, (summary, *problems))))
    return ExitCode.BROKEN if any(problems) else ExitCode.OK


def _recreate(
    installer: Installer, stacks: Sequence[Existing], resources: Sequence[StackResource]
) -> None:
    """Recreate the resources, one stack at a time. Raises ``StackFailed``."""
    # Removing a resource from the template would delete it, if someone has put it back meanwhile.
    if len(find_deleted(installer.service.account.client, resources).deleted) != len(resources):
        raise StackFailed(
            "nothing was changed, because a resource exists again or can't be looked up. Run the "
            "command again"
        )
    has_bucket = installer.bucket.list_keys() is not None  # the CDK and Terraform use their own
    try:
        for stack in stacks:
            if in_stack := [resource for resource in resources if resource.stack == stack.name]:
                _recreate_in_stack(installer, stack, in_stack)
    except KeyboardInterrupt:
        tell("Not all resources were recreated. Run the same command again to finish.")
        raise
    finally:
        if not has_bucket:
            installer.bucket.keep_only(None)


def _recreate_in_stack(
    installer: Installer, existing: Existing, resources: Sequence[StackResource]
) -> None:
    deployed = installer.read_exactly(existing)
    if deployed is None:
        raise StackFailed(
            f"stack {existing.name} wasn't changed, because its template can't be read back "
            "exactly. CloudFormation returns ? for characters that aren't ASCII. Create the "
            "resources by hand with the same names, or remove those characters and update the "
            "stack first"
        )
    complete, _ = inventory.read_recreation_record(deployed.template)
    previous = deployed.template
    for template in (recreation.remove_from_template(complete, resources), complete):
        stack = recreation.with_template(deployed, template)
        with installer.stacks.prepared(stack, existing) as plan:
            if plan is None:  # an interrupted run has made the first update
                continue
            if updates_listeners(plan.changes):
                raise StackFailed(
                    f"updating stack {existing.name} would reset a listener, which can send all "
                    "traffic to an empty target group. Recreate the resources by hand"
                )
            if others := recreation.list_unexplained(plan.changes, previous, template):
                raise StackFailed(
                    f"updating stack {existing.name} would also change {and_list(others)}. "
                    "Recreate the resources by hand"
                )
            installer.stacks.apply(plan)
        previous = template
