"""Creates, updates and deletes stacks, and follows each operation by its events."""

from __future__ import annotations

import contextlib
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import takewhile
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.config.load_balancer import HOSTED_ZONE
from quorumshift.domain.errors import QuorumshiftError, Transient
from quorumshift.domain.releases import VERSION
from quorumshift.domain.version_numbers import DOWNGRADE_FROM, rank_release
from quorumshift.install import stack_advice
from quorumshift.install.assembly import BUCKET, Json, Stack, packed
from quorumshift.install.bucket import PackageBucket
from quorumshift.install.changes import Action, ResourceChange
from quorumshift.ports.system import Clock

OnPoll = Callable[[], None] | None
"""Runs between the polls of an operation."""
PAUSE_SECONDS = 2.0
_SILENT_SECONDS = 300.0
"""For how long CloudFormation may fail to answer while it works."""
_BUSY = "_IN_PROGRESS"
_NEVER_WORKED = (
    *("CREATE_IN_PROGRESS", "CREATE_FAILED", "REVIEW_IN_PROGRESS"),
    *("ROLLBACK_IN_PROGRESS", "ROLLBACK_COMPLETE", "ROLLBACK_FAILED"),
)
_EPOCH = datetime.fromtimestamp(0, UTC)
_STUCK = "UPDATE_ROLLBACK_FAILED"
_CANCELLED = "Resource creation cancelled"
_NO_CHANGES = ("didn't contain changes", "No updates are to be performed")
_ALWAYS_CONDITIONAL = ("AWS::CloudFormation::CustomResource", "AWS::Lambda::Permission")
"""A change set reports a possible replacement of these whenever their function is updated."""
_WAYS_OUT = {
    "DELETE_COMPLETE": "The stack was deleted",
    "ROLLBACK_COMPLETE": "Fix the cause, then run `quorumshift install` again",
    "ROLLBACK_FAILED": "Fix the cause, then run `quorumshift install` again",
    "UPDATE_ROLLBACK_COMPLETE": "The update was rolled back",
    "DELETE_FAILED": "Fix the error, then run `quorumshift uninstall`",
}


class StackFailed(QuorumshiftError):
    """CloudFormation could not do it. The message names the resource and its cause."""


class ValidationFailed(StackFailed):
    """CloudFormation's early validation has rejected a change set."""


@dataclass(frozen=True, slots=True)
class Existing:
    """A stack as CloudFormation describes it. ``bucket``: that of its packages, unless the CDK has
    deployed it. ``tags``: without AWS's own, which an update can't include."""

    id: str
    name: str
    status: str
    description: str
    bucket: str
    protected: bool
    outputs: Mapping[str, str] = field(default_factory=dict)
    tags: Mapping[str, str] = field(default_factory=dict)
    created: datetime = _EPOCH
    parameters: Mapping[str, str] = field(default_factory=dict)

    @property
    def version(self) -> str:
        """The release of quorumshift that it runs, or an empty string if it doesn't report one."""
        names = ("NetworkVersion", "ServiceVersion", "DeploymentVersion")
        return next((self.outputs[name] for name in names if name in self.outputs), "")

    @property
    def is_being_created(self) -> bool:
        """Whether its creation is still in progress."""
        return self.status == "CREATE_IN_PROGRESS"

    @property
    def works(self) -> bool:
        """Whether its creation has ever succeeded."""
        return self.status not in _NEVER_WORKED


@dataclass(frozen=True, slots=True)
class Prepared:
    """What would happen to a stack. ``change_set``: its id; empty: the stack is new."""

    stack: Stack
    changes: tuple[ResourceChange, ...]
    change_set: str = ""


@dataclass(frozen=True, slots=True)
class Deletion:
    """A stack's deletion that CloudFormation has accepted."""

    stack: Existing
    resource_count: int
    previous_event: str


class Stacks:
    """CloudFormation in one account and region. ``tell`` shows progress. ``role``: the ARN of the
    role with which it acts; empty: with the caller's credentials. ``verbose``: list each resource.
    ``command`` builds the AWS CLI commands that error messages recommend.
    """

    def __init__(
        self,
        client: Any,
        bucket: PackageBucket,
        clock: Clock,
        tell: Callable[[str], None],
        role: str = "",
        *,
        verbose: bool = False,
        command: stack_advice.AwsCommand = lambda *words: " ".join(("aws", *words)),
    ) -> None:
        self._command = command
        self._verbose = verbose
        self._role = {"RoleARN": role} if role else {}
        self._client, self._bucket, self._clock, self._tell = client, bucket, clock, tell

    def find(
        self, name: str, may_cancel: Callable[[Existing], bool] = lambda _: False
    ) -> Existing | None:
        """Describe a stack, after an operation that is under way has ended. The wait for a
        creation ends early if ``may_cancel`` returns true for the stack."""

        def must_wait(stack: Existing) -> bool:
            is_busy = stack.status.endswith(_BUSY) and stack.status != "REVIEW_IN_PROGRESS"
            return is_busy and not (stack.is_being_created and may_cancel(stack))

        found = self.describe(name)
        if found and must_wait(found):
            self._tell(f"Stack {name} is {found.status}. Waiting for the operation to finish...")
            while (found := self.describe(name)) and must_wait(found):
                self._clock.sleep(PAUSE_SECONDS)
        return found

    def describe(self, name: str) -> Existing | None:
        """Describe a stack without waiting, or return ``None`` if it doesn't exist."""
        try:
            (one,) = self._client.describe_stacks(StackName=name)["Stacks"]
        except ClientError as error:
            if aws_error_code(error) == "ValidationError":  # which means that there is none
                return None
            raise
        given = {each["ParameterKey"]: each["ParameterValue"] for each in one.get("Parameters", ())}
        return Existing(
            one["StackId"],
            name,
            one["StackStatus"],
            one.get("Description", ""),
            given.get(BUCKET, ""),
            bool(one.get("EnableTerminationProtection")),
            {output["OutputKey"]: output["OutputValue"] for output in one.get("Outputs", ())},
            {
                tag["Key"]: tag["Value"]
                for tag in one.get("Tags", ())
                if not tag["Key"].startswith("aws:")
            },
            one.get("CreationTime", _EPOCH),
            given,
        )

    def read_template(self, existing: Existing) -> Json:
        """Return a stack's template. A stack whose first change set never ran has no resources."""
        if existing.status == "REVIEW_IN_PROGRESS":
            return {"Resources": {}}
        return self._client.get_template(StackName=existing.id)["TemplateBody"]

    def as_it_is(self, existing: Existing) -> Stack:
        """Return what would bring a stack back after an update, while its packages are kept."""
        (one,) = self._client.describe_stacks(StackName=existing.id)["Stacks"]
        template = self.read_template(existing)
        key, text = packed(template)
        parameters = [
            {name: each[name] for name in ("ParameterKey", "ParameterValue")}
            for each in one.get("Parameters", ())
        ]
        return Stack(
            existing.name, template, key, {key: text}, existing.tags, existing.protected, parameters
        )

    @contextlib.contextmanager
    def prepared(self, stack: Stack, existing: Existing | None) -> Iterator[Prepared | None]:
        """Yield what would change; ``None``: nothing. A new stack needs no call for that. A change
        set that was not executed is deleted afterwards, unless it explains a failed validation."""
        if not (existing and existing.works):
            resources = stack.template["Resources"].items()
            added = (
                ResourceChange(stack.name, Action.ADD, id_, one["Type"]) for id_, one in resources
            )
            yield Prepared(stack, tuple(added))
            return
        if existing.status == _STUCK:
            way_out = self._find_way_out(existing.id, _STUCK, ())
            raise StackFailed(f"stack {stack.name} is {_STUCK}, so it can't be updated. {way_out}")
        name = f"quorumshift-{uuid.uuid4().hex}"
        made = self._client.create_change_set(
            ChangeSetName=name, ChangeSetType="UPDATE", **self._uploaded(stack, existing.version)
        )
        which = {"ChangeSetName": made["Id"]}
        is_evidence = False
        try:
            yield self._read_change_set(stack, made["Id"])
        except ValidationFailed as error:
            is_evidence = made["Id"] in str(error)  # the failure may be another stack's
            raise
        finally:
            with contextlib.suppress(ClientError, Transient):  # an executed one cannot be deleted
                if not is_evidence:
                    self._client.delete_change_set(**which)

    def _read_change_set(self, stack: Stack, id_: str) -> Prepared | None:
        describe = self._client.describe_change_set
        while (found := describe(ChangeSetName=id_))["Status"].endswith((_BUSY, "_PENDING")):
            self._clock.sleep(PAUSE_SECONDS)
        if found["Status"] == "FAILED":
            why = str(found.get("StatusReason"))
            if any(words in why for words in _NO_CHANGES):
                return None
            message = f"cannot update stack {stack.name}: {why}"
            if stack_advice.is_early_validation_failure(why):
                how = stack_advice.explain_early_validation(self._command, "--change-set-name", id_)
                raise ValidationFailed(f"{message.rstrip('. ')}. {how}")
            raise StackFailed(message)
        each = paginate(describe, "Changes", "NextToken", optional=True, ChangeSetName=id_)
        return Prepared(
            stack, tuple(_change(stack.name, one["ResourceChange"]) for one in each), id_
        )

    def apply(
        self,
        prepared: Prepared,
        on_failure: str = "DELETE",
        timeout_minutes: int | None = None,
        on_poll: OnPoll = None,
    ) -> None:
        """Create or update the stack. A failed update is rolled back, and ``on_failure`` is what
        CreateStack does with a failed creation. ``timeout_minutes`` and ``on_poll`` also apply only
        to a creation. Raises :class:`StackFailed`."""
        stack, count = prepared.stack, len(prepared.changes)
        existing = self.find(stack.name)
        if existing and prepared.change_set:
            since = self._last_event(existing.id)
            self._client.execute_change_set(ChangeSetName=prepared.change_set)
            self._follow(existing.id, stack.name, "UPDATE", count, since)
        else:
            if existing and not existing.works:  # such a stack can only be deleted
                self.delete(existing)
            limit = {"TimeoutInMinutes": timeout_minutes} if timeout_minutes else {}
            made = self._client.create_stack(OnFailure=on_failure, **limit, **self._uploaded(stack))
            self._follow(made["StackId"], stack.name, "CREATE", count, "", on_poll)
        self.protect_if_configured(stack)  # earlier, it would block deleting a failed creation

    def protect_if_configured(self, stack: Stack) -> None:
        """Turn on termination protection if the stack should have it. Never turn it off."""
        if stack.protected:
            self._protect(stack.name, protected=True)

    def resources(self, existing: Existing) -> tuple[ResourceChange, ...]:
        """List what a deletion would remove."""
        listing = self._client.list_stack_resources
        found = paginate(listing, "StackResourceSummaries", "NextToken", StackName=existing.id)
        return tuple(_change(existing.name, {**one, "Action": "Remove"}) for one in found)

    def list_live_resources(self, existing: Existing) -> list[Json]:
        """Return the summaries of the resources that have been created, and not yet deleted."""
        listing = self._client.list_stack_resources
        resources = paginate(listing, "StackResourceSummaries", "NextToken", StackName=existing.id)
        return [
            resource
            for resource in resources
            if resource.get("PhysicalResourceId")
            and resource["ResourceStatus"] != "DELETE_COMPLETE"
        ]

    def list_created(self, existing: Existing, resource_type: str) -> dict[str, str]:
        """Return the physical IDs of the resources that the stack ever created, by logical ID."""
        return {
            event["LogicalResourceId"]: event["PhysicalResourceId"]
            for event in self._events(existing.id)
            if (event["ResourceType"], event["ResourceStatus"])
            == (resource_type, "CREATE_COMPLETE")
        }

    def delete(self, existing: Existing) -> list[str]:
        """Delete a stack, and return the resources that it keeps. Raises :class:`StackFailed`."""
        return self.finish_deletion(self.start_deletion(existing))

    def start_deletion(self, existing: Existing) -> Deletion:
        """Turn off the stack's termination protection, and ask CloudFormation to delete it."""
        count, since = len(self.resources(existing)), self._last_event(existing.id)
        if existing.protected:
            self._protect(existing.name, protected=False)
        self._client.delete_stack(StackName=existing.id, **self._role)
        return Deletion(existing, count, since)

    def finish_deletion(self, deletion: Deletion, on_poll: OnPoll = None) -> list[str]:
        """Wait for a deletion, and return the resources that it kept. Raises ``StackFailed``."""
        stack, count = deletion.stack, deletion.resource_count
        events = self._follow(
            stack.id, stack.name, "DELETE", count, deletion.previous_event, on_poll
        )
        kept = (one for one in events if one["ResourceStatus"] == "DELETE_SKIPPED")
        return [f"{one['PhysicalResourceId']} ({one['ResourceType']})" for one in kept]

    def _protect(self, name: str, *, protected: bool) -> None:
        self._client.update_termination_protection(
            StackName=name, EnableTerminationProtection=protected
        )

    def _uploaded(self, stack: Stack, old_version: str = "") -> Json:
        """Upload the stack's objects, and return the parameters of a call that uses them.

        The stack may downgrade from ``old_version``, because ``install`` checks that first.
        """
        self._bucket.upload_missing(stack.objects)
        ours = [{"ParameterKey": BUCKET, "ParameterValue": self._bucket.name}]
        if HOSTED_ZONE in stack.template.get("Parameters", ()):
            ours.append({"ParameterKey": HOSTED_ZONE, "ParameterValue": stack.hosted_zone})
        is_downgrade = old_version and rank_release(old_version) > rank_release(VERSION)
        if is_downgrade and DOWNGRADE_FROM in stack.template.get("Parameters", ()):
            ours.append({"ParameterKey": DOWNGRADE_FROM, "ParameterValue": old_version})
        return {
            "StackName": stack.name,
            "TemplateURL": self._bucket.url(stack.key),
            "Parameters": ours if stack.parameters is None else stack.parameters,
            "Tags": [{"Key": key, "Value": value} for key, value in stack.tags.items()],
            "Capabilities": ["CAPABILITY_NAMED_IAM"],
            **self._role,
        }

    def _events(self, id_: str) -> Iterator[Json]:
        """The newest first."""
        return paginate(
            self._client.describe_stack_events, "StackEvents", "NextToken", StackName=id_
        )

    def _last_event(self, id_: str) -> str:
        return next((str(one["EventId"]) for one in self._events(id_)), "")

    def _follow(
        self, id_: str, name: str, operation: str, count: int, since: str, on_poll: OnPoll = None
    ) -> list[Json]:
        """Show the events after ``since`` until the operation ends, and return them."""
        events: list[Json] = []
        done: set[str] = set()
        counts_as_done = {f"{operation}_COMPLETE", "CREATE_COMPLETE"}  # an update may add some
        for event in self._coming(id_, since, on_poll):
            events.append(event)
            status, resource = event["ResourceStatus"], event["LogicalResourceId"]
            if event.get("PhysicalResourceId") == id_:
                self._tell(f"{name}: {status}")
                if status == f"{operation}_COMPLETE":
                    break
                if _is_the_end(operation, status):
                    way_out = self._find_way_out(id_, status, events)
                    raise StackFailed(f"{_failure(name, status, events)}. {way_out}")
            elif status.endswith("_FAILED"):
                self._tell(f"  {resource}: {status}: {event.get('ResourceStatusReason', '')}")
            elif status == "DELETE_IN_PROGRESS" and (why := event.get("ResourceStatusReason")):
                self._tell(f"  {resource}: {why}")
            elif status in counts_as_done and resource not in done:
                done.add(resource)
                self._show_progress(resource, operation, len(done), max(count, len(done)))
        return events

    def _find_way_out(self, id_: str, status: str, events: Iterable[Json]) -> str:
        """Return what to do about a stack that ended in ``status`` after these events."""
        if status == _STUCK:
            return stack_advice.explain_failed_rollback(self._command, id_, self._events(id_))
        way_out = _WAYS_OUT.get(status, "Run the command again")
        reasons = (event.get("ResourceStatusReason") or "" for event in events)
        if any(map(stack_advice.is_early_validation_failure, reasons)):
            how = stack_advice.explain_early_validation(self._command, "--stack-name", id_)
            return f"{how}. {way_out}"
        return way_out

    def _show_progress(self, resource: str, operation: str, done: int, total: int) -> None:
        """Report each quarter of the resources, or every resource in verbose mode."""
        if self._verbose:
            self._tell(f"  {done:>2} of {total}  {resource}")
        elif 4 * done // total > 4 * (done - 1) // total:
            self._tell(f"  {done:>2} of {total} resources {operation.lower()}d")

    def _coming(self, id_: str, since: str, on_poll: OnPoll) -> Iterator[Json]:
        """Yield each new event, the oldest first, without end."""
        answered = self._clock.now()
        while True:
            try:
                new = list(
                    takewhile(lambda one, last=since: one["EventId"] != last, self._events(id_))
                )
                answered = self._clock.now()
            except Transient:
                if self._clock.now() > answered + _SILENT_SECONDS:
                    raise
                new = []
            yield from reversed(new)
            since = new[0]["EventId"] if new else since
            if on_poll:
                on_poll()
            self._clock.sleep(PAUSE_SECONDS)


def _is_the_end(operation: str, status: str) -> bool:
    """After a failure CloudFormation goes on, with a deletion or a rollback."""
    return not status.endswith(_BUSY) and (operation, status) != ("CREATE", "CREATE_FAILED")


def _change(stack: str, given: Json) -> ResourceChange:
    action = {"Add": Action.ADD, "Remove": Action.REMOVE}.get(given["Action"], Action.MODIFY)
    replacement = given.get("Replacement")
    may_replace = replacement == "Conditional" and given["ResourceType"] not in _ALWAYS_CONDITIONAL
    if replacement == "True" or may_replace:
        action = Action.REPLACE
    return ResourceChange(stack, action, given["LogicalResourceId"], given["ResourceType"])


def _failure(name: str, status: str, events: list[Json]) -> str:
    """The first resource that failed is the cause; CloudFormation then cancels the others."""
    failures = (one for one in events if one["ResourceStatus"].endswith("_FAILED"))
    # A deletion that cancels a creation can fail too, and then the cancellation isn't the cause.
    failed = (
        event
        for event in failures
        if status != "DELETE_FAILED" or event.get("ResourceStatusReason") != _CANCELLED
    )
    reasoned = (one for one in events[1:] if one.get("ResourceStatusReason"))
    first = next(failed, None) or next(reasoned, events[-1])
    why = str(first.get("ResourceStatusReason") or "no reason was given").rstrip(". ")
    if (first["ResourceType"], why) == ("AWS::ECS::Service", _CANCELLED):
        why += " before its tasks were healthy"
    cause = f"{first['LogicalResourceId']} ({first['ResourceType']}) failed: {why}"
    return f"{cause}. Stack {name} is now {status}"
