"""Synthesizes services with cdk-nag's AwsSolutions rules, and prints the findings as JSON.

The arguments are an output folder and the services as JSON, ``[[file, overrides]]``. A deliberately
faulty stack is added, to prove that cdk-nag ran. This is a separate program because importing the
CDK starts Node.
"""

import json
import sys
from pathlib import Path
from typing import Any

from infra.bundled_node import use_bundled_node

use_bundled_node()

from aws_cdk import App, Stack, Validations  # noqa: E402 # importing the CDK starts Node
from aws_cdk import aws_s3 as s3  # noqa: E402 # as above
from cdk_nag import AwsSolutionsChecks  # noqa: E402 # as above

from infra.stacks import synthesize  # noqa: E402 # as above
from quorumshift.config import load  # noqa: E402 # as above

FAULTY = "faulty"


def _add_checks_and_faulty_stack(app: App) -> None:
    Validations.of(app).add_plugins(AwsSolutionsChecks(app))
    s3.CfnBucket(Stack(app, FAULTY), "Open")


def read_violations(report: Path) -> list[str]:
    """Return the construct and rule of each violation in a validation report."""
    document = json.loads(report.read_text(encoding="utf-8"))
    return sorted(
        f"{construct['constructPath']} {violation['ruleName']}"
        for plugin in document["pluginReports"]
        for violation in plugin["violations"]
        for construct in violation["violatingConstructs"]
    )


def main(folder: Path, services: list[tuple[str, dict[str, Any]]]) -> None:
    """Print the faulty stack's violations (``awake``), all others (``found``), and the
    templates."""
    (layer := folder / "layer" / "python").mkdir(parents=True)
    (layer / "cryptography").mkdir()
    (layer / "cryptography" / "README").write_text("Stands for the layers.\n")
    output = folder / "assembly"
    configurations = [load(file, overrides) for file, overrides in services]
    try:
        synthesize(configurations, output, layer=layer.parent, prepare=_add_checks_and_faulty_stack)
    except RuntimeError as error:  # how jsii says that a validation failed
        if not str(error).startswith("ValidationFailed"):
            raise
    violations = read_violations(output / "validation-report.json")
    expected = [violation for violation in violations if violation.startswith(f"{FAULTY}/")]
    templates = sorted(path.name for path in output.glob("*.template.json"))
    unexpected = [violation for violation in violations if violation not in expected]
    print(json.dumps({"awake": expected, "found": unexpected, "looked at": templates}))


if __name__ == "__main__":
    main(Path(sys.argv[1]), json.loads(sys.argv[2]))
