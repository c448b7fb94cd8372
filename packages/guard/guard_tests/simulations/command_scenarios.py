"""Provides a rollback scenario, and patterns that find blue/green terms in the guard's output."""

import re

DEPLOY = f"deploy --image sha256:{'a' * 64} --yes"
BLUE_GREEN_TERMS = re.compile(r"(?i)traffic|hook|listener|codedeploy|blue|green|watchdog|handover")
APPROVALS = re.compile(r"(?i)before-(traffic|handover)|handover-?approval")
"""The names of the approval points, which rolling deployments share with blue/green."""


def deploy_and_reject_after_first_node(cli):
    cli.run(0, f"{DEPLOY} --approval-at before-handover --wait-until handover-approval")
    cli.run(0, "reject --comment slow")
    cli.until_ended()
