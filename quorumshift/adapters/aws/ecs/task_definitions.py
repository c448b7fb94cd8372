"""Reads and registers task definition revisions.

The *live* revision is the one that serves now. A revision's *contents* are the fields that
RegisterTaskDefinition accepts. Parameters named ``task_definition`` or ``base`` are ARNs.
"""

import copy
import itertools
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, cast

from botocore.exceptions import ClientError
from botocore.validate import ParamValidator

from quorumshift.adapters.aws.client import (
    EcsClient,
    aws_error_code,
    aws_error_message,
    paginate,
)
from quorumshift.adapters.aws.ecs.reader import describe_definition
from quorumshift.adapters.aws.newer_fields import RAW, drop_unknown_fields, find_unknown_fields
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.serving import (
    SuccessfulDeployment,
    find_image_change,
    find_irreversible_since,
    find_previous_revision,
    find_served_digest,
)
from quorumshift.domain.ecs.task_definitions import parse_container, parse_definition
from quorumshift.domain.errors import InvalidRequest, MissingResource
from quorumshift.domain.request.images import digest_of, why_self_promoting
from quorumshift.domain.request.preview import diff_revisions
from quorumshift.domain.request.provenance import (
    COPY_TAG,
    RECORD_LABEL,
    SETTINGS_LABEL,
    STACK_TAG,
    TaggedRevision,
    name_record_family,
    revision_number,
)
from quorumshift.domain.request.request import CURRENT, PREVIOUS

_MAX_REVISIONS_COMPARED = 5


class EcsTaskDefinitions:
    """Implements ``ports.TaskDefinitions`` for one family and its one container.

    ``live``: returns the ARN of the revision that serves now.
    ``deployed``: returns the successful deployments, newest first.
    ``needed``: the environment variables that stop new nodes from promoting themselves to voters.
    ``digest``: returns the digest that the tasks of a revision (ARN) run.
    ``aliases``: the names that the container has in the revisions of other services.

    Environment variables and secrets are copied inside AWS's own answer and never leave this
    object.
    """

    def __init__(
        self,
        ecs: EcsClient,
        family: str,
        container: str,
        live: Callable[[], str],
        deployed: Callable[[], Iterable[SuccessfulDeployment]] = tuple,
        needed: Mapping[str, str] | None = None,
        digest: Callable[[str], str] = lambda _: "",
        aliases: Iterable[str] = (),
    ) -> None:
        self._ecs = ecs
        self._family = family
        self._container = container
        self._names = (container, *aliases)
        self._live = live
        self._deployed = deployed
        self._needed = needed
        self._digest = digest

    def live(self) -> str:
        """ARN of the revision that serves now."""
        return self._live()

    def resolve(self, name: str) -> str:
        """Resolve an ARN, ``family:revision``, ``current`` or ``previous`` to the ARN of a
        revision, which may be deregistered. Raises ``InvalidRequest``."""
        if name == CURRENT:
            return self.live()
        if name == PREVIOUS:
            return self._resolve_previous()
        family = arn_suffix(name).rpartition(":")[0]
        if family != self._family:
            raise InvalidRequest(
                f"taskDefinition: {name!r} belongs to another family; this service runs "
                f"{self._family}"
            )
        try:
            return describe_definition(self._ecs, name).arn
        except ClientError as error:
            if aws_error_code(error).startswith("AccessDenied"):
                raise
            raise InvalidRequest(
                f"taskDefinition: revision {name!r} was not found. Recent revisions: "
                f"{', '.join(self._list_newest_names(5)) or 'none'}"
            ) from error

    def is_active(self, task_definition: str) -> bool:
        """Whether this revision can be deployed. A deregistered revision's tasks keep running, but
        ECS won't deploy it again (ECS API Reference, DeregisterTaskDefinition)."""
        return describe_definition(self._ecs, task_definition).is_active

    def newer_than(self, task_definition: str) -> list[str]:
        """ARNs of the active revisions that were registered later, newest first."""
        return [
            arn
            for arn in self._list_active_arns()
            if revision_number(arn) > revision_number(task_definition)
        ]

    def history(self) -> list[SuccessfulDeployment]:
        """The successful deployments, newest first."""
        return list(self._deployed())

    def recorded_numbers(self) -> Iterator[int]:
        """Yield the revision numbers that our stack has recorded, newest first. Each record is a
        Docker label in a revision of a separate family."""
        name = family = name_record_family(self._family)
        while response := self._describe_if_exists(name):
            record = response["taskDefinition"]
            labels = record["containerDefinitions"][0].get("dockerLabels", {})
            if RECORD_LABEL not in labels:  # someone else's family has this name
                return
            yield revision_number(labels[RECORD_LABEL])
            if record["revision"] == 1:
                return
            name = f"{family}:{record['revision'] - 1}"

    def recorded_settings(self) -> dict[str, str] | None:
        """Return the hashes of the stack's task settings, or ``None`` if it has recorded none."""
        response = self._describe_if_exists(name_record_family(self._family))
        container = response["taskDefinition"]["containerDefinitions"][0] if response else {}
        label = container.get("dockerLabels", {}).get(SETTINGS_LABEL)
        return json.loads(label) if label else None

    def latest_number(self) -> int:
        """The number of the latest active revision, or 0 if there is none."""
        latest = self._find_by_name(self._family)
        return latest.number if latest else 0

    def find(self, number: int) -> TaggedRevision | None:
        """The revision with this number, unless it was deleted."""
        return self._find_by_name(f"{self._family}:{number}")

    def original_number(self, number: int) -> int:
        """Follow a chain of copies made by stack updates, and return the original revision's
        number. Return ``number`` if the revision isn't a copy."""
        copied = self.find(number)
        # The tag's value is the number of the revision that was copied.
        source = copied.tags.get(COPY_TAG, "") if copied else ""
        original = self.find(int(source)) if source.isdecimal() and int(source) < number else None
        # Other tools copy the tags when they change the image.
        if copied and original and original.image in (copied.image, copied.image.partition("@")[0]):
            return self.original_number(original.number)
        return number

    def _describe_if_exists(self, name: str) -> Any:
        try:
            return self._ecs.describe_task_definition(taskDefinition=name, include=["TAGS"])
        except ClientError as error:
            # ECS has no specific code for a missing revision.
            if aws_error_code(error) == "ClientException":
                return None
            raise

    def _find_by_name(self, name: str) -> TaggedRevision | None:
        if not (response := self._describe_if_exists(name)):
            return None
        revision = parse_definition(response["taskDefinition"])
        container = revision.find_container(*self._names)
        tags = {tag["key"]: tag.get("value", "") for tag in response.get("tags") or ()}
        return TaggedRevision(revision.arn, container.image if container else "", tags)

    def serving_digest(self, live: str) -> str:
        """Return the digest that the live revision's tasks run, or an empty string if the revision
        already pins a digest."""
        return "" if digest_of(self.image(live)) else self._digest(live)

    def find_rollback_digest(self, task_definition: str) -> str:
        """Return the image digest for a rollback to this revision, or an empty string if it's
        unknown.

        For the live revision, this is the digest from before its tag moved, or else the current
        digest.
        """
        number = revision_number(task_definition)
        if task_definition != self.live():
            return find_served_digest(number, self._deployed())
        current_digest = self.serving_digest(task_definition)
        moved = find_image_change(number, self._deployed(), current_digest)
        return moved.previous_digest if moved else current_digest

    def why_rollback_is_unsafe(self, task_definition: str, digest: str = "") -> str:
        """Explain why an irreversible deployment forbids a rollback to this revision, or return an
        empty string. With a ``digest``, also check a rollback to the live revision's earlier image.
        """
        number = revision_number(task_definition)
        irreversible_number = None
        if task_definition != self.live():
            irreversible_number = find_irreversible_since(number, self._deployed())
        elif digest:
            moved = find_image_change(
                number, self._deployed(), self.serving_digest(task_definition)
            )
            irreversible_number = number if moved and moved.irreversible else None
        if irreversible_number is None:
            return ""
        return (
            f"taskDefinition: {self._family}:{number} may not be able to read the current data, "
            f"because the deployment of {self._family}:{irreversible_number} was marked "
            "irreversible. Deploy a fix as a new image instead. If you have already converted the "
            "data back, deploy the old image with `quorumshift deploy --image IMAGE`"
        )

    def why_self_promoting(self, task_definition: str) -> str:
        """Explain why this revision's nodes would promote themselves to voters, or return an empty
        string."""
        if not self._needed:
            return ""
        return self.why_file_self_promoting(
            self.contents(task_definition), arn_suffix(task_definition)
        )

    def why_file_self_promoting(self, contents: dict[str, Any], name: str) -> str:
        """Like :meth:`why_self_promoting`, for a task definition that need not be registered."""
        variables = parse_container(self.find_container(contents)).environment
        return why_self_promoting(name, self._needed, variables) if self._needed else ""

    def image(self, task_definition: str) -> str:
        """The image of the service's container in this revision."""
        return str(self.find_container(self._read_contents_and_tags(task_definition)[0])["image"])

    def container_name(self, contents: Mapping[str, Any]) -> str:
        """The name that the service's container has in a revision, or else the configured one."""
        names = {container.get("name") for container in contents["containerDefinitions"]}
        return next((name for name in self._names if name in names), self._container)

    def contents(self, task_definition: str, image: str = "") -> dict[str, Any]:
        """Return a revision's contents. ``image`` replaces the image of the service's container, if
        the revision has that container."""
        revision = self._read_contents_and_tags(task_definition)[0]
        override = {"image": image} if image else {}
        containers = [
            container | override
            if container["name"] == self.container_name(revision)
            else container
            for container in revision["containerDefinitions"]
        ]
        return revision | {"containerDefinitions": containers}

    def with_image(self, image: str, base: str = "") -> tuple[str, bool]:
        """Find or register a copy of ``base`` (by default the live revision) with this image.
        Return its ARN and whether it's new.

        This reuses ``base`` if it's active and has the image, or the newest revision if an earlier
        attempt registered the same copy.
        """
        base = base or self.live()
        contents, tags = self._read_contents_and_tags(base)
        if self.find_container(contents)["image"] == image and self.is_active(base):
            return base, False
        self.find_container(contents)["image"] = image
        newest = next(iter(self._list_active_arns()), base)
        if newest != base and self._read_contents_and_tags(newest)[0] == contents:
            return newest, False
        return self._register(contents, tags), True

    def register_edited(self, base: str, edit: Callable[[dict[str, Any]], None]) -> str:
        """ARN of an active revision like ``base`` (ARN), after ``edit`` has changed each of its
        containers in place."""
        before, tags = self._read_contents_and_tags(base)
        contents = copy.deepcopy(before)
        for container in contents["containerDefinitions"]:
            edit(container)
        return self._reuse_or_register(base, before, contents, tags)

    def with_contents(self, base: str, wanted: dict[str, Any]) -> str:
        """ARN of an active revision with these contents, and the tags of ``base`` (ARN)."""
        before, tags = self._read_contents_and_tags(base)
        return self._reuse_or_register(base, before, wanted, tags)

    def _reuse_or_register(
        self,
        base: str,
        base_contents: dict[str, Any],
        contents: dict[str, Any],
        tags: list[dict[str, str]],
    ) -> str:
        """Return the ARN of ``base`` or a recent revision that has ``contents``, or else register
        one."""
        if contents == base_contents and self.is_active(base):
            return base
        matches = (
            arn
            for arn in self._list_active_arns()[:_MAX_REVISIONS_COMPARED]
            if self._read_contents_and_tags(arn)[0] == contents
        )
        return next(matches, "") or self._register(contents, tags)

    def validate_file(self, wanted: dict[str, Any], file: str) -> dict[str, Any]:
        """Validate a task definition from a file, add its family if missing, and return the
        service's container. Raises ``InvalidRequest``, omitting invalid values because they might
        be secrets."""
        shape = self._get_operation_model("RegisterTaskDefinition").input_shape
        if wanted.setdefault("family", self._family) != self._family:
            raise InvalidRequest(
                f"{file}: the task definition family is {wanted['family']!r}, but this service "
                f"runs {self._family}"
            )
        report = ParamValidator().validate(wanted, shape).generate_report()
        # Such as "Invalid type for parameter cpu, value: 256, type: …, valid types: …".
        if problem := re.search(
            r"(?m)^(Invalid|Missing)(.*?)(, value: .*?)?(, valid .*)?$", report
        ):
            kind, detail, _value, valid_types = problem.groups()
            raise InvalidRequest(f"{file}: {kind}{detail}{valid_types or ''}; fix the file")
        # Accept a field that botocore doesn't know only if the live revision has it too.
        live_fields = {
            _strip_list_indexes(path)
            for path in find_unknown_fields(self.contents(self.live()), shape)
        }
        if unknown := sorted(
            {_strip_list_indexes(path) for path in find_unknown_fields(wanted, shape)} - live_fields
        ):
            raise InvalidRequest(
                f"{file}: unknown task definition field {', '.join(unknown)}; check the spelling, "
                "or update botocore if ECS added the field recently"
            )
        containers = wanted["containerDefinitions"]
        if self.container_name(wanted) not in (container.get("name") for container in containers):
            raise InvalidRequest(
                f"{file}: the task definition has no container named {self._container} (set in "
                "service.container)"
            )
        if not all(container.get("name") for container in containers):
            raise InvalidRequest(f"{file}: every container definition must have a name")
        return self.find_container(wanted)

    def register_file(self, wanted: dict[str, Any]) -> str:
        """Return the ARN of an active revision with these contents: the live one, the newest one,
        or else a new one."""
        contents = {key: value for key, value in wanted.items() if key != "tags"}
        live = self.live()
        active = self._list_active_arns()
        tags = wanted.get("tags", [])
        candidates = [live, *active[:1]] if live in active else active[:1]
        for arn in dict.fromkeys(candidates):
            existing, existing_tags = self._read_contents_and_tags(arn)
            if not diff_revisions(existing, contents) and all(tag in existing_tags for tag in tags):
                return arn
        return self._register(contents, tags)

    def _register(self, contents: dict[str, Any], tags: list[dict[str, str]]) -> str:
        """Register a revision and return its ARN.

        Fields unknown to the SDK are sent as AWS returned them. If AWS rejects or drops them,
        perhaps because they're read-only or set in another way, this raises ``InvalidRequest`` with
        their names.
        """
        # These tags would mark the new revision as one that a stack update registered.
        tags = [tag for tag in tags if tag["key"] not in (STACK_TAG, COPY_TAG)]
        request = {**contents, **({"tags": tags} if tags else {})}
        shape = self._get_operation_model("RegisterTaskDefinition").input_shape
        unknown_fields = find_unknown_fields(contents, shape)
        try:
            # botocore validates the known fields, but the JSON under RAW is what gets sent.
            arguments = drop_unknown_fields(request, shape) | {RAW: request}
            response: Any = self._ecs.register_task_definition(**arguments)
        except ClientError as error:
            if unknown_fields:
                raise _build_copy_error(unknown_fields, aws_error_message(error)) from error
            raise
        stored_fields = find_unknown_fields(response[RAW]["taskDefinition"], shape)
        lost = [path for path, value in unknown_fields.items() if stored_fields.get(path) != value]
        arn = str(response["taskDefinition"]["taskDefinitionArn"])
        if lost:
            raise _build_copy_error(lost, f"missing from the new revision {arn_suffix(arn)}")
        return arn

    def _read_contents_and_tags(self, arn: str) -> tuple[dict[str, Any], list[dict[str, str]]]:
        """Return a revision's contents, including fields unknown to the SDK, and its tags. Omit
        ``aws:`` tags, which only AWS may set."""
        response: Any = self._ecs.describe_task_definition(taskDefinition=arn, include=["TAGS"])
        input_fields = self._get_operation_model("RegisterTaskDefinition").input_shape.members
        output_shape = self._get_operation_model("DescribeTaskDefinition").output_shape.members[
            "taskDefinition"
        ]
        revision = {
            key: value
            for key, value in response[RAW]["taskDefinition"].items()
            # This drops the output-only fields, such as the ARN and the status.
            if key in input_fields or key not in output_shape.members
        }
        tags = [tag for tag in response.get("tags") or [] if not tag["key"].startswith("aws:")]
        return revision, tags

    def _get_operation_model(self, name: str) -> Any:
        return self._ecs.meta.service_model.operation_model(name)

    def find_container(self, revision: Mapping[str, Any]) -> dict[str, Any]:
        """The service's container in a revision's contents. Raises ``MissingResource``."""
        for container in revision["containerDefinitions"]:
            if container["name"] == self.container_name(revision):
                return cast(dict[str, Any], container)
        names = ", ".join(other["name"] for other in revision["containerDefinitions"])
        raise MissingResource(
            f"task definition {self._family} has no container named {self._container} (found: "
            f"{names}); correct the container name in the configuration file"
        )

    def find_previous_number(self) -> int | None:
        """The number of the revision that served before the live one, if the history shows one."""
        arn = self.live()
        live = revision_number(arn)
        previous_number = find_previous_revision(live, self._deployed(), self.serving_digest(arn))
        # Rolling back from a stack update's copy to its original would change nothing.
        if previous_number and (original := self.original_number(live)) != live:
            served_before = (
                number
                for past in self._deployed()
                for number in (past.revision, past.previous_revision)
            )
            previous_number = next(
                (
                    number
                    for number in served_before
                    if number and self.original_number(number) != original
                ),
                None,
            )
        return previous_number

    def _resolve_previous(self) -> str:
        """Return the ARN of the revision that served before the live one. If the history shows
        none, raise ``InvalidRequest`` with older revisions to choose from."""
        number = self.find_previous_number()
        if number is None:
            live = revision_number(self.live())
            older = list(itertools.islice(self._list_rollback_candidates(live), 5))
            raise InvalidRequest(
                f"taskDefinition: the service runs {self._family}:{live}, and the deployment "
                "history shows no other revision that quorumshift deployed successfully. "
                + (
                    f"Specify an older revision: {', '.join(older)}"
                    if older
                    else "There are no older revisions to roll back to"
                )
            )
        return self.resolve(f"{self._family}:{number}")

    def _list_rollback_candidates(self, live: int) -> Iterator[str]:
        """Yield the names of the revisions that may have served, although the history doesn't say.

        One that's newer than ``live`` was never deployed, or was rolled back. One of our stack's
        may be left over from a failed install.
        """
        for number in map(revision_number, self._list_active_arns()):
            if number < live and (revision := self.find(number)) and not revision.is_from_stack:
                yield arn_suffix(revision.arn)

    def _list_newest_names(self, count: int) -> list[str]:
        return [arn_suffix(arn) for arn in self._list_active_arns()][:count]

    def _list_active_arns(self) -> list[str]:
        """The active revisions, newest first."""
        arns = paginate(
            self._ecs.list_task_definitions,
            "taskDefinitionArns",
            familyPrefix=self._family,
            status="ACTIVE",
        )
        return sorted(arns, key=revision_number, reverse=True)


def _strip_list_indexes(path: str) -> str:
    return re.sub(r"\[\d+\]", "", path)


def _build_copy_error(fields: Iterable[str], reason: str) -> InvalidRequest:
    return InvalidRequest(
        f"image: the running revision uses {', '.join(sorted(fields))}, which this version of "
        f"quorumshift cannot copy ({reason}). Upgrade quorumshift, or register the revision "
        "yourself and deploy it with taskDefinition"
    )
