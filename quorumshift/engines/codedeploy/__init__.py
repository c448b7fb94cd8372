"""Blue/green deployments by AWS CodeDeploy."""

from __future__ import annotations

from quorumshift.engines.base import Engine


class CodeDeploy(Engine):
    name = "codedeploy"

    # Configuration

    # Running

    # Provisioning

    # Doctor, probe and adoption


ENGINE = CodeDeploy()
