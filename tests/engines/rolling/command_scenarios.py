"""TODO"""

from __future__ import annotations

import re

DEPLOY = f"deploy --image sha256:{'a' * 64} --yes"
OF_BLUE_GREEN = re.compile(r"(?i)traffic|hook|listener|codedeploy|blue|green|watchdog|handover")
APPROVALS = re.compile(r"(?i)before-(traffic|handover)|handover-?approval")


def rolled_back_after_a_node(at):
    at.run(0, f"{DEPLOY} --approval-at before-handover --wait-until handover-approval")
    at.run(0, "reject --comment slow")
    at.until_ended()
