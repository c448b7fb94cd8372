"""Builds a team's own CDK app around the ``Deployments`` construct, and reads its stacks."""

import json
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from quorumshift.config import Configuration, load
from tests.synthesized import BY_ECS, CREATED_ROLLING, ROLLING, SMALLEST

ADOPTED_TASK_ROLE = "arn:aws:iam::123456789012:role/team/zk-task"
LAYOUTS = {
    "codedeploy": (SMALLEST, {}),
    "ecs": (SMALLEST, BY_ECS),
    "rolling": (SMALLEST, {**CREATED_ROLLING, "service.name": "orders"}),
    "adopted": (ROLLING, {"service.name": "orders", "adopt.task_role": ADOPTED_TASK_ROLE}),
}
"""The configurations of a service named ``orders``: one per engine, and an adopted service."""
OWN_PACKAGES = ("infra", "tasks", "workflows")
_APP_WITH_OWN_PACKAGES = """
import sys
from pathlib import Path

path_before = list(sys.path)
{imports}
from aws_cdk import App

app = App(outdir="out")
Deployments(app, "Orders", sys.argv[1], libraries=Path("libraries"))
app.synth()

assert sys.path == path_before
assert infra.stacks.OWNER == tasks.stacks.OWNER == workflows.stacks.OWNER == "team"
"""


@dataclass(frozen=True)
class SynthesizedStack:
    """A stack in a cloud assembly. ``dependencies`` has the names of other stacks."""

    template: dict[str, Any]
    environment: str
    dependencies: set[str]
    tags: dict[str, str]

    def of(self, kind: str) -> list[dict[str, Any]]:
        """Return the properties of each resource of a type."""
        resources = self.template.get("Resources", {}).values()
        return [
            resource.get("Properties", {}) for resource in resources if resource["Type"] == kind
        ]


def read_stacks(assembly: Path) -> dict[str, SynthesizedStack]:
    """Return the stacks by name. Fails if the CDK CLI would have to look something up in AWS."""
    manifest = json.loads((assembly / "manifest.json").read_text(encoding="utf-8"))
    assert "missing" not in manifest
    artifacts = manifest["artifacts"]
    names = {
        id: artifact["properties"].get("stackName", id)
        for id, artifact in artifacts.items()
        if artifact["type"] == "aws:cloudformation:stack"
    }
    stacks = {}
    for id, name in names.items():
        artifact, properties = artifacts[id], artifacts[id]["properties"]
        stacks[name] = SynthesizedStack(
            json.loads((assembly / properties["templateFile"]).read_text(encoding="utf-8")),
            artifact["environment"],
            {names[other] for other in artifact["dependencies"] if other in names},
            properties.get("tags", {}),
        )
    return stacks


def create_libraries(folder: Path) -> Path:
    """Create a stand-in for the Lambda layer's libraries, so that nothing is downloaded."""
    (folder / "libraries" / "python").mkdir(parents=True)
    (folder / "libraries" / "python" / "library.py").touch()
    return folder / "libraries"


def load_layout(layout: str, **overrides: Any) -> Configuration:
    file, layout_overrides = LAYOUTS[layout]
    return load(file, {**layout_overrides, **overrides})


class OwnApp:
    """An app in this process. ``cdk`` is the ``aws_cdk`` module, which is slow to import."""

    def __init__(self, folder: Path, context: dict[str, Any] | None = None) -> None:
        from quorumshift.cdk import Deployments  # first, so that the CDK uses the bundled Node.js

        # isort: split
        import aws_cdk

        self.cdk, self._construct = aws_cdk, Deployments
        self.app = aws_cdk.App(outdir=str(folder / "out"), context=context)
        self._libraries = create_libraries(folder)

    def add_service(self, configuration: Configuration, scope: Any = None, **options: Any) -> Any:
        return self._construct(
            scope or self.app, "Orders", configuration, libraries=self._libraries, **options
        )

    def synthesize(self) -> dict[str, SynthesizedStack]:
        return read_stacks(Path(self.app.synth().directory))


def synthesize_beside_own_packages(
    python: Path | str, folder: Path, configuration: Path, *, own_imports_first: bool
) -> dict[str, SynthesizedStack]:
    """Run an app that has packages with the same names as our top-level folders."""
    for package in OWN_PACKAGES:
        (folder / package).mkdir()
        (folder / package / "__init__.py").touch()
        (folder / package / "stacks.py").write_text('OWNER = "team"\n')
    create_libraries(folder)
    own = "import " + ", ".join(f"{package}.stacks" for package in OWN_PACKAGES)
    ours = "from quorumshift.cdk import Deployments"
    imports = (own, ours) if own_imports_first else (ours, own)
    (folder / "app.py").write_text(_APP_WITH_OWN_PACKAGES.format(imports="\n".join(imports)))
    subprocess.run([python, "app.py", configuration], cwd=folder, check=True)
    return read_stacks(folder / "out")
