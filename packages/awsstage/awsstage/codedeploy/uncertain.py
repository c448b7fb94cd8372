"""CodeDeploy behaviour that AWS doesn't document, and that a test can therefore choose."""

from dataclasses import dataclass
from typing import Literal


@dataclass
class Uncertain:
    """Switches for CodeDeploy's undocumented behaviour. The defaults are what most users report."""

    moves_rules: Literal["all", "first", "none"] = "all"
    """Which of a listener's rules get new weights, among those that forward to the deployment
    group's target groups. A default action that forwards to them always does."""
    reports_termination_wait: bool = True
    """Whether ``instanceTerminationWaitTimeStarted`` ever becomes true. In 2019 it didn't
    (aws/containers-roadmap, issue 269)."""
