"""Reads a task definition from a file, for ``deploy`` and for the GitHub action.

Accepted are the input of ``aws ecs register-task-definition``, the output of
``describe-task-definition`` with or without its wrapper, the console's JSON, and ecspresso's file.
Whoever deploys it registers it with their own credentials, and the request only names the revision:
a request must not be able to change a task's command or secrets. No message quotes a value.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any

from quorumshift.domain.text import comma_list
from quorumshift.files import BadFile, parse_json, read_text

_READ_ONLY = (
    *("compatibilities", "deleteRequestedAt", "deregisteredAt", "registeredAt", "registeredBy"),
    *("requiresAttributes", "revision", "status", "taskDefinitionArn"),
)
"""The keys that DescribeTaskDefinition returns and RegisterTaskDefinition refuses."""
_FREE_KEYS = ("dockerLabels", "driverOpts", "labels", "options")
"""Objects whose keys and values are the user's own."""
_TEXT = r"""(?:`[^`\n]*`|"[^"\n]*")"""
_VARIABLE = re.compile(
    rf"\{{\{{\s*(env|must_env)((?:\s+{_TEXT}){{1,4}})\s*(\|\s*json_escape\s*)?\}}\}}"
)
_PLUGIN = re.compile(r"\{\{-?\s*(\w*tfstatef?|ssm|cfn_output|cfn_export|secretsmanager_arn)\b")
_PLACEHOLDER = re.compile(r"<\w+>")
"""An image placeholder of CodePipeline's ECS blue/green action, such as ``<IMAGE1_NAME>``."""
_UNEXPANDED = re.compile(r"\$\{[^}]+\}")
"""A variable of envsubst, Terraform or GitHub Actions. ECS expands none of them."""
_CONVERT = {
    "jsonnet": "convert the file with `ecspresso render taskdef > task-definition.json`",
    "yaml": "convert the file with `yq -o json . FILE > task-definition.json`",
}


def names_a_file(text: str) -> bool:
    """Whether this value of ``--task-definition`` is a path. A family has no dot and no slash."""
    return not text.startswith("arn:") and bool(re.search(r"[./\\]", text))


def read_definition(path: str, variables: Mapping[str, str]) -> dict[str, Any]:
    """Return the file's task definition as RegisterTaskDefinition takes it. ``variables``: for
    ecspresso's ``env`` and ``must_env``. Raises ``BadFile``."""
    path = path.removeprefix("file://")
    kind = path.rpartition(".")[2].lower().replace("yml", "yaml")
    if kind in _CONVERT:
        raise BadFile(path, f"the task definition must be JSON; {_CONVERT[kind]}")
    found = _tidied(parse_json(_rendered(read_text(path), path, variables), path))
    if isinstance(found, dict) and isinstance(found.get("taskDefinition"), dict):
        found = {"tags": found.get("tags"), **found["taskDefinition"]}
    containers = found.get("containerDefinitions") if isinstance(found, dict) else None
    if not _are_objects(containers) or not containers:
        raise BadFile(
            path,
            "is not a task definition: expected an object with a containerDefinitions list, like "
            "the output of `aws ecs describe-task-definition`",
        )
    wanted = {key: value for key, value in found.items() if key not in _READ_ONLY and value}
    for key in wanted.keys() & {"cpu", "memory"}:
        wanted[key] = _as_text(wanted[key])
    for container in containers:
        for one in container["environment"] if _are_objects(container.get("environment")) else ():
            one["value"] = _as_text(one.get("value", ""))
    if _are_objects(tags := wanted.pop("tags", [])):
        tags = [tag for tag in tags if not str(tag.get("key")).startswith("aws:")]
    return {**wanted, **({"tags": tags} if tags else {})}


def placeholder_containers(
    definition: Mapping[str, Any], path: str, *, has_image: bool
) -> list[dict[str, Any]]:
    """Return the containers whose image is missing or a placeholder, for the caller to fill in.
    Raises ``BadFile`` unless the deployment has an image, and one image is enough."""
    found = [
        one
        for one in definition["containerDefinitions"]
        if "image" not in one or has_codepipeline_placeholder(one) or "$" in str(one["image"])
    ]
    names = sorted({str(one.get("image", "a missing image")) for one in found})
    if len(names) > 1:
        raise BadFile(
            path,
            f"has several image placeholders ({', '.join(names)}), but a deployment takes one "
            "image; set the sidecar images in the file",
        )
    if found and not has_image:
        what = (
            f"the placeholder {names[0]}" if "image" in found[0] else "a container without an image"
        )
        raise BadFile(
            path,
            f"has {what}, but no image was given; add --image or --source (the image or source "
            "input in the GitHub action), or set the image in the file",
        )
    return found


def has_codepipeline_placeholder(container: Mapping[str, Any]) -> bool:
    """Whether a container's image is a placeholder such as ``<IMAGE1_NAME>``."""
    return bool(_PLACEHOLDER.fullmatch(str(container.get("image"))))


def warn_of_unexpanded_variables(definition: Mapping[str, Any], path: str) -> list[str]:
    """Return a warning if environment values contain ``${VARIABLE}``. This isn't an error, because
    some servers expand such values themselves."""
    places = [
        f"{container.get('name')}.environment.{variable.get('name')}"
        for container in definition["containerDefinitions"]
        if _are_objects(container.get("environment"))
        for variable in container["environment"]
        if _UNEXPANDED.search(str(variable["value"]))
    ]
    if not places:
        return []
    return [
        f"{path} has an unexpanded ${{VARIABLE}} in {comma_list(places)}. ECS passes that text to "
        "the container unchanged. If you meant to substitute a value, run envsubst on the file "
        "first"
    ]


def _rendered(text: str, path: str, variables: Mapping[str, str]) -> str:
    """Fill in ecspresso's variables. Other braces stay: log drivers have templates too."""

    def refused(found: re.Match[str], problem: str) -> BadFile:
        return BadFile(path, problem, text.count("\n", 0, found.start()) + 1)

    def value(found: re.Match[str]) -> str:
        names = [one[1:-1] for one in re.findall(_TEXT, found[2])]
        if found[1] == "must_env" and names[0] not in variables:
            raise refused(found, f"must_env: the variable {names[0]} is not set; export it")
        default = names.pop() if len(names) > 1 else ""
        filled = next(filter(None, map(variables.get, names)), default)
        return json.dumps(filled)[1:-1] if found[3] else filled

    if '"taskDefinitionArn"' in text:  # AWS wrote it
        return text
    if plugin := _PLUGIN.search(text):
        raise refused(plugin, f"{plugin[1]} requires an ecspresso plugin; {_CONVERT['jsonnet']}")
    return _VARIABLE.sub(value, text)


def _tidied(value: Any) -> Any:
    """Drop nulls and empty texts, which the console and skeletons have, and begin each key with a
    small letter: ecspresso ignores their case."""
    if isinstance(value, list):
        return [_tidied(one) for one in value if one is not None]
    if not isinstance(value, dict):
        return value
    keyed = ((key[:1].lower() + key[1:], one) for key, one in value.items())
    return {
        key: one if key in _FREE_KEYS else _tidied(one)
        for key, one in keyed
        if one is not None and (one != "" or key == "value")
    }


def _are_objects(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(one, dict) for one in value)


def _as_text(value: Any) -> Any:
    """Convert numbers and flags to strings where ECS accepts only strings."""
    return json.dumps(value) if isinstance(value, int | float) else value
