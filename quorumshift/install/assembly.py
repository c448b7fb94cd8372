"""Reads the stacks of a cloud assembly, and frees them from ``cdk bootstrap``.

The CDK's templates expect their packages in the bootstrap's bucket. These take a bucket's name as a
parameter instead. An object's key is the hash of its content, so a new package makes a new
template, and an old one stays in place for a rollback.
"""

from __future__ import annotations

import graphlib
import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]

BUCKET = "AssetBucket"
"""The parameter that names the bucket with the packages."""
FIRST_IMAGE_SOURCE = "first-image.tar.gz"
"""The object in that bucket from which the first image is built."""


@dataclass(frozen=True, slots=True)
class Stack:
    """``objects``: what the bucket must hold, by key. ``key``: that of the template.
    ``protected``: whether it has termination protection. ``parameters``: ``None`` is our bucket."""

    name: str
    template: Json
    key: str
    objects: Mapping[str, bytes]
    tags: Mapping[str, str]
    protected: bool
    parameters: Sequence[Json] | None = None
    hosted_zone: str = ""


def stacks_of(assembly: Path, kept_log: str = "") -> list[Stack]:
    """Return the stacks, each after those that it needs. ``kept_log``: a log group that exists
    outside them. They use it by its name, and do not create it."""
    artifacts = _read(assembly / "manifest.json")["artifacts"]
    needs = {name: one.get("dependencies", ()) for name, one in artifacts.items()}
    return [
        _stack(assembly, name, artifacts[name]["properties"], kept_log)
        for name in graphlib.TopologicalSorter(needs).static_order()
        if artifacts[name]["type"] == "aws:cloudformation:stack"
    ]


def _stack(assembly: Path, name: str, properties: Json, kept_log: str) -> Stack:
    file, objects, buckets = properties["templateFile"], {}, []
    for asset in _read(assembly / f"{name}.assets.json")["files"].values():
        (destination,) = asset["destinations"].values()
        if (source := asset["source"]["path"]) != file:
            objects[destination["objectKey"]] = (assembly / source).read_bytes()
            buckets.append({"Fn::Sub": destination["bucketName"]})
    template = json.loads(
        (assembly / file).read_bytes(),
        object_hook=lambda value: {"Ref": BUCKET} if value in buckets else value,
    )
    del template["Parameters"]["BootstrapVersion"], template["Rules"]["CheckBootstrapVersion"]
    template["Parameters"][BUCKET] = {"Type": "String"}
    _leave_out(template["Resources"], kept_log)
    template = {section: value for section, value in template.items() if value}
    key, text = packed(template)
    protected = bool(properties.get("terminationProtection"))
    return Stack(name, template, key, {**objects, key: text}, properties["tags"], protected)


def packed(template: Json) -> tuple[str, bytes]:
    """Return the key and the content of a template's object."""
    text = json.dumps(template, separators=(",", ":")).encode()
    return f"{hashlib.sha256(text).hexdigest()}.json", text


def _leave_out(resources: Json, log: str) -> None:
    same = (
        n for n, one in resources.items() if one.get("Properties", {}).get("LogGroupName") == log
    )
    if (name := next(same, None)) is None:
        return
    del resources[name]
    for one in resources.values():
        if others := [each for each in one.pop("DependsOn", ()) if each != name]:
            one["DependsOn"] = others


def _read(file: Path) -> Json:
    return json.loads(file.read_bytes())
