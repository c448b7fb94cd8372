"""CloudFormation: stacks are created from the template as it is, or not at all.

moto skips resource types it does not know and drops properties it does not read. Here a resource is
made by the API call it stands for (:mod:`cloudformation_kinds`), or by moto where it is known to
honour what the template says; everything else ends the creation with the logical id and the reason.
See :mod:`awsstage.cloudformation.update` and :mod:`awsstage.cloudformation.deletion` for the rest.
"""

from __future__ import annotations

import json
from typing import Any

from awsstage.cloudformation import (
    change_sets,
    conflicts,
    custom,
    descriptions,
    exports,
    operations,
    security_groups,
    waiting,
)
from awsstage.cloudformation.kinds import CREATED_BY_API, NATIVE, RECORDED, CreationRecipe
from awsstage.cloudformation.resource_operations import CreationFailed, track_resource_operation
from awsstage.cloudformation.shapes import to_api_parameters
from awsstage.cloudformation.stack_events import add_event
from awsstage.cloudformation.template import depends_on
from awsstage.core.patching import patch_moto
from awsstage.core.unsupported import NotStaged
from awsstage.core.world import REGION, World
from awsstage.core.wrapping import wrap_moto_method


class CloudFormationEngine:
    """Patches moto's template parser."""

    def __init__(self, world: World) -> None:
        self.world = world

    def install(self) -> None:
        """Register our types and make the parser loud and quick."""
        from moto.cloudformation import parsing

        kinds = parsing.get_model_map()
        model = _model(self.world)
        for name, kind in CREATED_BY_API.items():
            kinds[name] = type(name.replace("::", ""), (model,), {"kind": kind, "type_name": name})
        for name in (*RECORDED, custom.TYPE):
            kinds[name] = type(name.replace("::", ""), (model,), {"kind": None, "type_name": name})
        _patch_creation(parsing, self.world)
        _patch_failure()
        _patch_reading()
        _patch_template_urls(self.world)
        _patch_keys()
        exports.install()
        descriptions.install()
        change_sets.install(self.world)
        operations.install(self.world)

    def start(self) -> None:
        """Nothing of its own runs."""

    def stop(self) -> None:
        """Nothing of its own runs."""


def _model(world: World) -> type[Any]:
    from moto.core.common_models import CloudFormationModel

    class Made(CloudFormationModel):
        """A resource that was made with an API call."""

        kind: CreationRecipe | None = None
        type_name = ""

        def __init__(self, physical_id: str, attributes: dict[str, Any]) -> None:
            self.physical_resource_id = physical_id
            self.attributes = attributes

        @staticmethod
        def cloudformation_name_type() -> str:
            return ""

        @staticmethod
        def cloudformation_type() -> str:
            return "AWS::Quorumshift::Made"

        @classmethod
        def has_cfn_attr(cls, attr: str) -> bool:
            return True  # get_cfn_attribute says which it has not

        def get_cfn_attribute(self, attribute: str) -> Any:
            if attribute not in self.attributes:
                # moto would only log a NotImplementedError and leave the text as it is.
                raise LookupError(
                    f"Fn::GetAtt {attribute} of {self.type_name}"
                    f" (it has {', '.join(sorted(self.attributes)) or 'none'})"
                )
            return self.attributes[attribute]

        @classmethod
        def create_from_cloudformation_json(
            cls,
            resource_name: str,
            cloudformation_json: dict[str, Any],
            account_id: str,
            region_name: str,
            **more: Any,
        ) -> Made:
            properties = cloudformation_json.get("Properties", {})
            if cls.type_name == custom.TYPE:
                stack_id, logical_id = more["StackId"], more["LogicalId"]
                return cls(*custom.create(world, stack_id, logical_id, cloudformation_json))
            if cls.kind is None:
                return cls(resource_name, {})
            return cls(*_make(world, cls.kind, resource_name, properties))

    return Made


def _make(
    world: World, kind: CreationRecipe, generated: str, properties: dict[str, Any]
) -> tuple[str, dict[str, Any]]:
    if kind.name and kind.name not in properties:
        properties = {**properties, kind.name: generated}
    kept = {k: v for k, v in properties.items() if k not in kind.separate}
    if kind.prepare is not None:
        kept = kind.prepare(kept, world.client)
    client = world.client(kind.service)
    operation = client.meta.service_model.operation_model(kind.operation)
    given = to_api_parameters(kept, operation.input_shape)
    answer = client._make_api_call(kind.operation, given)
    if kind.after is not None:
        kind.after(client, answer, properties)
    return kind.made(answer, given)


def _patch_creation(parsing: Any, world: World) -> None:
    def clean_json(resource_json: Any, resources_map: Any) -> Any:
        if isinstance(resource_json, dict) and "Fn::GetAZs" in resource_json:
            region = read(resource_json["Fn::GetAZs"], resources_map) or REGION
            return [f"{region}{zone}" for zone in "abc"]
        return read(resource_json, resources_map)

    def parse_and_create_resource(
        logical_id: str,
        resource_json: dict[str, Any],
        resources_map: Any,
        account_id: str,
        region_name: str,
    ) -> Any:
        # moto ignores DependsOn when it creates a resource to resolve a reference.
        for dependency in depends_on(resource_json):
            _ = resources_map[dependency]
        kind = resource_json["Type"]
        with track_resource_operation(
            logical_id, kind, resources_map, "CREATE", report_success=False
        ):
            waiting.raise_if_cancelled(resources_map.stack_id)
            conflicts.check_name(resource_json, resources_map)
            conflicts.check_tags(resource_json, resources_map)
            made = create(logical_id, resource_json, resources_map, account_id, region_name)
            if made is not None and resource_json["Type"] == security_groups.GROUP:
                rules = resource_json["Properties"].get("SecurityGroupEgress", [])
                ec2 = world.client("ec2")
                security_groups.add_inline_egress(ec2, made.id, clean_json(rules, resources_map))
            if kind == "AWS::IAM::Role":  # moto's role ignores this property
                arns = resource_json["Properties"].get("ManagedPolicyArns", [])
                for arn in clean_json(arns, resources_map):
                    world.client("iam").attach_role_policy(RoleName=made.name, PolicyArn=arn)
            if kind == waiting.ECS_SERVICE:
                # Record the service first, so that a rollback deletes it if the wait fails.
                resources_map._parsed_resources[logical_id] = made
                cluster = resource_json["Properties"].get("Cluster", "default")
                waiting.wait_for_service(
                    world,
                    resources_map.stack_id,
                    made.physical_resource_id,
                    clean_json(cluster, resources_map),
                )
        physical_id = getattr(made, "physical_resource_id", "")
        add_event(resources_map, logical_id, kind, "CREATE_COMPLETE", physical_id)
        if blocks := resource_json.get("Properties", {}).get("PublicAccessBlockConfiguration"):
            from moto.s3.models import s3_backends  # its bucket does not read this property

            said = {name: str(value).lower() for name, value in blocks.items()}
            s3_backends[account_id]["aws"].put_public_access_block(made.name, said)
        return made

    def parse_resource(resource_json: dict[str, Any], resources_map: Any) -> Any:
        made, cleaned, kind = clean(resource_json, resources_map)
        _check(kind, cleaned["Properties"])
        return made, cleaned, kind

    def resource_class_from_type(resource_type: str) -> Any:
        if resource_type not in (
            CREATED_BY_API.keys() | NATIVE.keys() | RECORDED.keys() | {custom.TYPE}
        ):
            raise NotStaged(
                "awsstage does not support this resource type;"
                " add it in packages/awsstage/awsstage/cloudformation/kinds.py"
            )
        return find(resource_type)

    read = patch_moto(parsing, "clean_json", clean_json, "resource_json resources_map")
    clean = patch_moto(parsing, "parse_resource", parse_resource, "resource_json resources_map")
    find = patch_moto(
        parsing, "resource_class_from_type", resource_class_from_type, "resource_type"
    )
    names = "logical_id resource_json resources_map account_id region_name"
    create = patch_moto(parsing, "parse_and_create_resource", parse_and_create_resource, names)


def _patch_failure() -> None:
    """What was made stays, as with ``DisableRollback``. But where CloudFormation's rollback would
    fail, the stack says so: it cannot delete a bucket that holds objects (its template reference,
    "AWS::S3::Bucket")."""
    from moto.cloudformation.models import Stack

    def create_resources(self: Any) -> None:
        try:
            create(self)
        except CreationFailed as error:
            full = ", ".join(_undeletable(self))
            self.status = "ROLLBACK_FAILED" if full else "CREATE_FAILED"
            said = str(error)
            if full:
                said += f"; then the rollback failed to delete [{full}]: the bucket is not empty"
            self._add_stack_event(self.status, resource_status_reason=said)
            raise CreationFailed(said) from error

    create = patch_moto(Stack, "create_resources", create_resources, "self")


def _undeletable(stack: Any) -> list[str]:
    """The buckets with objects that a rollback deletes. Only ``Retain`` keeps a new resource."""
    made = stack.resource_map._parsed_resources
    return [
        logical_id
        for logical_id, resource in stack.template_dict["Resources"].items()
        if resource["Type"] == "AWS::S3::Bucket"
        and resource.get("DeletionPolicy") != "Retain"
        and made.get(logical_id) is not None
        and made[logical_id].keys
    ]


def _check(kind: str, properties: dict[str, Any]) -> None:
    """Nothing may be left unread."""
    if left := sorted(_unresolved(properties)):
        raise NotStaged(f"moto's CloudFormation leaves {', '.join(left)} as it is")
    known = NATIVE.get(kind, RECORDED.get(kind))
    if known is not None and (unread := sorted(set(properties) - known)):
        raise NotStaged(
            f"awsstage would ignore the properties {', '.join(unread)};"
            " see NATIVE in packages/awsstage/awsstage/cloudformation/kinds.py"
        )


def _unresolved(value: Any) -> set[str]:
    if isinstance(value, list):
        return set().union(*(_unresolved(item) for item in value))
    if not isinstance(value, dict):
        return set()
    found = {key for key in value if key == "Ref" or key.startswith("Fn::")}
    return found.union(*(_unresolved(item) for item in value.values()))


def _patch_reading() -> None:
    """A JSON template is read as JSON; as YAML it takes seconds."""
    from moto.cloudformation.models import Stack

    def parse_template(template: str) -> Any:
        try:
            return json.loads(template)
        except ValueError:
            return read(template)

    read = patch_moto(Stack, "parse_template", parse_template, "template")


def _patch_template_urls(world: World) -> None:
    """Accept a ``TemplateURL`` on the simulator's own endpoint, which the CDK CLI sends."""
    from moto.cloudformation.responses import CloudFormationResponse

    def download(original: Any, _: Any, template_url: str) -> Any:
        # moto only parses the URL, and reads the object from its own records.
        return original(template_url.replace(world.endpoint, "https://s3.amazonaws.com"))

    wrap_moto_method(
        CloudFormationResponse, "_get_stack_from_s3_url", "self template_url", download
    )


def _patch_keys() -> None:
    """moto keeps a template's key policy as an object, and then cannot describe the key."""
    from moto.kms.models import KmsBackend

    def create_key(original: Any, _: Any, policy: Any, *values: Any, **named: Any) -> Any:
        text = json.dumps(policy) if isinstance(policy, dict) else policy
        return original(text, *values, **named)

    names = "self policy key_usage key_spec description tags multi_region origin"
    wrap_moto_method(KmsBackend, "create_key", names, create_key)
