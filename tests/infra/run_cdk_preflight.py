"""Synthesizes services with cdk-preflight's rules, which leave their findings in the assembly.

The arguments are an output folder and the services as JSON, ``[[file, overrides]]``. The first
service's load balancer gets a planted fault, to prove that the rules see our resources. This is a
separate program because importing the CDK starts Node.
"""

import json
import sys
from pathlib import Path
from typing import Any
from unittest.mock import patch

from infra.bundled_node import use_bundled_node

use_bundled_node()

from aws_cdk import App  # noqa: E402 # importing the CDK starts Node
from aws_cdk.aws_elasticloadbalancingv2 import CfnLoadBalancer  # noqa: E402 # as above
from cdk_preflight import Preflight  # noqa: E402 # as above

from infra.stacks import synthesize  # noqa: E402 # as above
from quorumshift.config import load  # noqa: E402 # as above


def _plant_fault(app: App, stack_name: str) -> None:
    """Set an idle timeout that fits CloudFormation's schema, but exceeds the limit of 4,000."""
    constructs = app.node.find_child(stack_name).node.find_all()
    (balancer,) = (one for one in constructs if isinstance(one, CfnLoadBalancer))
    attribute = {"Key": "idle_timeout.timeout_seconds", "Value": "5000"}
    balancer.add_property_override("LoadBalancerAttributes", [attribute])


def main(folder: Path, services: list[tuple[str, dict[str, Any]]]) -> None:
    (layer := folder / "layer" / "python").mkdir(parents=True)
    (layer / "README").write_text("Stands for the layer.\n")
    configurations = [load(file, overrides) for file, overrides in services]
    synth = App.synth

    def synth_with_rules(app: App) -> None:
        _plant_fault(app, f"{configurations[0].names.root}-service")
        Preflight.apply(app, check_quotas=False)  # checking quotas would call AWS
        synth(app)

    try:
        with patch.object(App, "synth", synth_with_rules):
            synthesize(configurations, folder / "assembly", layer=layer.parent)
    except RuntimeError as error:  # how jsii says that a validation failed
        if not str(error).startswith("ValidationFailed"):
            raise


if __name__ == "__main__":
    main(Path(sys.argv[1]), json.loads(sys.argv[2]))
