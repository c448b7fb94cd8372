"""Task definition revisions. A new one is a copy with another image, or comes from a file."""

from __future__ import annotations

import copy
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, cast

from botocore.exceptions import ClientError
from botocore.validate import ParamValidator

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message, paginate
from quorumshift.adapters.aws.newer_fields import RAW, known, newer
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.serving import (
    Deployed,
    before_tag_moved,
    overstepped,
    previous,
    served,
)
from quorumshift.domain.errors import InvalidRequest, MissingResource
from quorumshift.domain.request.images import digest_of, why_self_promoting
from quorumshift.domain.request.preview import changes
from quorumshift.domain.request.provenance import (
    COPY_TAG,
    RECORD_LABEL,
    STACK_TAG,
    TaggedRevision,
    name_record_family,
    revision_number,
)
from quorumshift.domain.request.request import CURRENT, PREVIOUS

_MOST_COMPARED = 5


class EcsTaskDefinitions:
    """Implements ``ports.TaskDefinitions`` for one family and its one container.

    ``live``: returns the ARN of the revision that serves now.
    ``deployed``: returns the successful deployments, newest first.
    ``needed``: the variables without which new nodes vote by themselves.
    ``digest``: returns the digest that the tasks of a revision (ARN) run.
    ``aliases``: the names that the container has in the revisions of other services.

    Environment variables and secrets are copied inside AWS's own answer and never leave this
    object.
    """

    def __init__(
        self,
        ecs: Any,
        family: str,
        container: str,
        live: Callable[[], str],
        deployed: Callable[[], Iterable[Deployed]] = tuple,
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
        """ARN of a revision of the family, which may be deregistered. Raises ``InvalidRequest``."""
        if name == CURRENT:
            return self.live()
        if name == PREVIOUS:
            return self._previous()
        family = arn_suffix(name).rpartition(":")[0]
        if family != self._family:
            raise InvalidRequest(
                f"taskDefinition: {name!r} belongs to another family; this service runs "
                f"{self._family}"
            )
        try:
            found = self._ecs.describe_task_definition(taskDefinition=name)["taskDefinition"]
        except ClientError as error:
            if aws_error_code(error).startswith("AccessDenied"):
                raise
            raise InvalidRequest(
                f"taskDefinition: revision {name!r} was not found. Recent revisions: "
                f"{', '.join(self._newest(5)) or 'none'}"
            ) from error
        return str(found["taskDefinitionArn"])

    def is_active(self, task_definition: str) -> bool:
        """Whether this revision (ARN) can be deployed. One that was deregistered goes on serving,
        but ECS deploys it no more (ECS API Reference, DeregisterTaskDefinition)."""
        found = self._ecs.describe_task_definition(taskDefinition=task_definition)
        return bool(found["taskDefinition"].get("status", "ACTIVE") == "ACTIVE")

    def newer_than(self, task_definition: str) -> list[str]:
        """ARNs of the active revisions that were registered later, newest first."""
        return [
            arn for arn in self._arns() if revision_number(arn) > revision_number(task_definition)
        ]

    def history(self) -> list[Deployed]:
        """The successful deployments, newest first."""
        return list(self._deployed())

    def recorded_numbers(self) -> Iterator[int]:
        """The numbers of the revisions that our stack has recorded, from its current one back."""
        name = family = name_record_family(self._family)
        while found := self._describe_if_exists(name):
            record = found["taskDefinition"]
            labels = record["containerDefinitions"][0].get("dockerLabels", {})
            if RECORD_LABEL not in labels:  # someone else's family has this name
                return
            yield revision_number(labels[RECORD_LABEL])
            if record["revision"] == 1:
                return
            name = f"{family}:{record['revision'] - 1}"

    def latest_number(self) -> int:
        """The number of the latest active revision, or 0 if there is none."""
        latest = self._find(self._family)
        return latest.number if latest else 0

    def find(self, number: int) -> TaggedRevision | None:
        """The revision with this number, unless it was deleted."""
        return self._find(f"{self._family}:{number}")

    def original_number(self, number: int) -> int:
        """The number of the revision that stack updates copied to make this one, or its own."""
        copied = self.find(number)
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
            if (
                aws_error_code(error) == "ClientException"
            ):  # ECS has no specific code for a missing revision
                return None
            raise

    def _find(self, name: str) -> TaggedRevision | None:
        if not (found := self._describe_if_exists(name)):
            return None
        revision = found["taskDefinition"]
        images = {one["name"]: one.get("image", "") for one in revision["containerDefinitions"]}
        tags = {tag["key"]: tag.get("value", "") for tag in found.get("tags") or ()}
        image = images.get(self.container_name(revision), "")
        return TaggedRevision(revision["taskDefinitionArn"], image, tags)

    def serving_digest(self, live: str) -> str:
        """The digest that the tasks of the live revision (ARN) run, if it names a tag."""
        return "" if digest_of(self.image(live)) else self._digest(live)

    def served_digest(self, task_definition: str) -> str:
        """The digest to roll back to with this revision (ARN); empty: it is not known. For the live
        one it is the digest from before its tag moved, or else the one that serves."""
        number = revision_number(task_definition)
        if task_definition != self.live():
            return served(number, self._deployed())
        now = self.serving_digest(task_definition)
        moved = before_tag_moved(number, self._deployed(), now)
        return moved.was if moved else now

    def why_not_back(self, task_definition: str, digest: str = "") -> str:
        """Why this revision (ARN), with a ``digest`` that it served, must not serve again, as a
        sentence; empty: it may."""
        number, since = revision_number(task_definition), None
        if task_definition != self.live():
            since = overstepped(number, self._deployed())
        elif digest:
            moved = before_tag_moved(number, self._deployed(), self.serving_digest(task_definition))
            since = number if moved and moved.irreversible else None
        if since is None:
            return ""
        return (
            f"taskDefinition: {self._family}:{number} may not be able to read the current data, "
            f"because the deployment of {self._family}:{since} was marked irreversible. Deploy a "
            "fix as a new image instead. If you have already converted the data back, deploy the "
            "old image with `quorumshift deploy --image IMAGE`"
        )

    def why_self_promoting(self, task_definition: str) -> str:
        """Why the nodes of this revision (ARN) would vote by themselves; empty: no sign of that."""
        if not self._needed:
            return ""
        return self.why_file_self_promoting(
            self.contents(task_definition), arn_suffix(task_definition)
        )

    def why_file_self_promoting(self, contents: dict[str, Any], name: str) -> str:
        """Like :meth:`why_self_promoting`, for a task definition that need not be registered."""
        container = self.find_container(contents)
        variables = {
            one.get("name"): one.get("value") for one in container.get("environment") or ()
        }
        return why_self_promoting(name, self._needed, variables) if self._needed else ""

    def image(self, task_definition: str) -> str:
        """The image of the service's container in this revision."""
        return str(self.find_container(self._describe(task_definition)[0])["image"])

    def container_name(self, contents: Mapping[str, Any]) -> str:
        """The name that the service's container has in a revision, or else the configured one."""
        has = {one.get("name") for one in contents["containerDefinitions"]}
        return next((name for name in self._names if name in has), self._container)

    def contents(self, task_definition: str, image: str = "") -> dict[str, Any]:
        """The parts of a revision (ARN) that RegisterTaskDefinition takes; with ``image`` in place
        of the service's one. A revision without the service's container stays as it is."""
        found = self._describe(task_definition)[0]
        ours = {"image": image} if image else {}
        containers = [
            one | ours if one["name"] == self.container_name(found) else one
            for one in found["containerDefinitions"]
        ]
        return found | {"containerDefinitions": containers}

    def with_image(self, image: str, base: str = "") -> tuple[str, bool]:
        """ARN of a revision like ``base`` (ARN; by default the live one) but with this image, and
        whether it is new.

        It is ``base`` if that is active and has the image already. It is the newest revision if
        that is such a copy, which an earlier try registered.
        """
        base = base or self.live()
        wanted, tags = self._describe(base)
        if self.find_container(wanted)["image"] == image and self.is_active(base):
            return base, False
        self.find_container(wanted)["image"] = image
        newest = next(iter(self._arns()), base)
        if newest != base and self._describe(newest)[0] == wanted:
            return newest, False
        return self._register(wanted, tags), True

    def edited(self, base: str, edit: Callable[[dict[str, Any]], None]) -> str:
        """ARN of an active revision like ``base`` (ARN), after ``edit`` has changed each of its
        containers in place."""
        before, tags = self._describe(base)
        wanted = copy.deepcopy(before)
        for container in wanted["containerDefinitions"]:
            edit(container)
        return self._successor(base, before, wanted, tags)

    def with_contents(self, base: str, wanted: dict[str, Any]) -> str:
        """ARN of an active revision with these contents, and the tags of ``base`` (ARN)."""
        before, tags = self._describe(base)
        return self._successor(base, before, wanted, tags)

    def _successor(
        self, base: str, before: dict[str, Any], wanted: dict[str, Any], tags: list[dict[str, str]]
    ) -> str:
        """Register ``wanted``, unless it is ``base`` or one of the newest revisions."""
        if wanted == before and self.is_active(base):
            return base
        same = (one for one in self._arns()[:_MOST_COMPARED] if self._describe(one)[0] == wanted)
        return next(same, "") or self._register(wanted, tags)

    def container_of_file(self, wanted: dict[str, Any], file: str) -> dict[str, Any]:
        """Check the task definition of a file, and return the service's container in it. A missing
        family is added. Raises ``InvalidRequest`` without a value, which might be a secret."""
        shape = self._operation("RegisterTaskDefinition").input_shape
        if wanted.setdefault("family", self._family) != self._family:
            raise InvalidRequest(
                f"{file}: the task definition family is {wanted['family']!r}, but this service "
                f"runs {self._family}"
            )
        report = ParamValidator().validate(wanted, shape).generate_report()
        if wrong := re.search(r"(?m)^(Invalid|Missing)(.*?)(, value: .*?)?(, valid .*)?$", report):
            raise InvalidRequest(f"{file}: {wrong[1]}{wrong[2]}{wrong[4] or ''}; fix the file")
        usual = {_unnumbered(path) for path in newer(self.contents(self.live()), shape)}
        if unknown := sorted({_unnumbered(path) for path in newer(wanted, shape)} - usual):
            raise InvalidRequest(
                f"{file}: unknown task definition field {', '.join(unknown)}; check the spelling, "
                "or update botocore if ECS added the field recently"
            )
        containers = wanted["containerDefinitions"]
        if self.container_name(wanted) not in (one.get("name") for one in containers):
            raise InvalidRequest(
                f"{file}: the task definition has no container named {self._container} (set in "
                "service.container)"
            )
        if not all(one.get("name") for one in containers):
            raise InvalidRequest(f"{file}: every container definition must have a name")
        return self.find_container(wanted)

    def register_file(self, wanted: dict[str, Any]) -> str:
        """Return the ARN of an active revision with these contents: the live one, the newest one,
        or else a new one."""
        contents = {key: value for key, value in wanted.items() if key != "tags"}
        live, active, tags = self.live(), self._arns(), wanted.get("tags", [])
        for arn in dict.fromkeys([*([live] if live in active else []), *active[:1]]):
            has, its = self._describe(arn)
            if not changes(has, contents) and all(tag in its for tag in tags):
                return arn
        return self._register(contents, tags)

    def _register(self, wanted: dict[str, Any], tags: list[dict[str, str]]) -> str:
        """Register a revision and return its ARN. Fields that the SDK does not know are sent as AWS
        returned them. Raises ``InvalidRequest`` with their names if AWS does not keep them: perhaps
        nobody may set them, or they must be set in another way."""
        tags = [tag for tag in tags if tag["key"] not in (STACK_TAG, COPY_TAG)]
        request = {**wanted, **({"tags": tags} if tags else {})}
        shape = self._operation("RegisterTaskDefinition").input_shape
        sent = newer(wanted, shape)
        try:
            answer = self._ecs.register_task_definition(**known(request, shape), **{RAW: request})
        except ClientError as error:
            if sent:
                raise _not_carried(sent, aws_error_message(error)) from error
            raise
        kept = newer(answer[RAW]["taskDefinition"], shape)
        lost = [path for path, value in sent.items() if kept.get(path) != value]
        arn = str(answer["taskDefinition"]["taskDefinitionArn"])
        if lost:
            raise _not_carried(lost, f"missing from the new revision {arn_suffix(arn)}")
        return arn

    def _describe(self, arn: str) -> tuple[dict[str, Any], list[dict[str, str]]]:
        """The parts of a revision that RegisterTaskDefinition takes, with the fields that the SDK
        does not know; and its tags without AWS's own (``aws:…``), which nobody else may set."""
        found = self._ecs.describe_task_definition(taskDefinition=arn, include=["TAGS"])
        taken = self._operation("RegisterTaskDefinition").input_shape.members
        told = self._operation("DescribeTaskDefinition").output_shape.members["taskDefinition"]
        revision = {
            key: value
            for key, value in found[RAW]["taskDefinition"].items()
            if key in taken or key not in told.members
        }
        tags = [tag for tag in found.get("tags") or [] if not tag["key"].startswith("aws:")]
        return revision, tags

    def _operation(self, name: str) -> Any:
        return self._ecs.meta.service_model.operation_model(name)

    def find_container(self, revision: Mapping[str, Any]) -> dict[str, Any]:
        """The service's container in a revision's contents. Raises ``MissingResource``."""
        for container in revision["containerDefinitions"]:
            if container["name"] == self.container_name(revision):
                return cast(dict[str, Any], container)
        names = ", ".join(one["name"] for one in revision["containerDefinitions"])
        raise MissingResource(
            f"task definition {self._family} has no container named {self._container} (found: "
            f"{names}); correct the container name in the configuration file"
        )

    def find_previous_number(self) -> int | None:
        """The number of the revision that served before the live one, if the history shows one."""
        live = revision_number(arn := self.live())
        found = previous(live, self._deployed(), self.serving_digest(arn))
        # Rolling back from a stack update's copy to its original would change nothing.
        if found and (original := self.original_number(live)) != live:
            served_before = (one for past in self._deployed() for one in (past.revision, past.over))
            found = next(
                (one for one in served_before if one and self.original_number(one) != original),
                None,
            )
        return found

    def _previous(self) -> str:
        found = self.find_previous_number()
        if found is None:
            live = revision_number(self.live())
            # A newer one than what serves was never deployed, or was rolled back.
            older = [name for name in self._newest(live) if revision_number(name) < live]
            raise InvalidRequest(
                f"taskDefinition: the service runs {self._family}:{live}, and the deployment "
                "history shows no other revision that quorumshift deployed successfully. "
                + (
                    f"Specify an older revision: {', '.join(older[:5])}"
                    if older
                    else "There are no older revisions"
                )
            )
        return self.resolve(f"{self._family}:{found}")

    def _newest(self, count: int) -> list[str]:
        return [arn_suffix(arn) for arn in self._arns()][:count]

    def _arns(self) -> list[str]:
        """The active revisions, newest first."""
        arns = paginate(
            self._ecs.list_task_definitions,
            "taskDefinitionArns",
            familyPrefix=self._family,
            status="ACTIVE",
        )
        return sorted(arns, key=revision_number, reverse=True)


def _unnumbered(path: str) -> str:
    return re.sub(r"\[\d+\]", "", path)


def _not_carried(fields: Iterable[str], seen: str) -> InvalidRequest:
    return InvalidRequest(
        f"image: the running revision uses {', '.join(sorted(fields))}, which this version of "
        f"quorumshift cannot copy ({seen}). Upgrade quorumshift, or register the revision yourself "
        "and deploy it with taskDefinition"
    )
