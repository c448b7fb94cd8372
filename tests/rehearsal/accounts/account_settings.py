"""Constants for the tests that install a guard in a team's simulated AWS account.

``SPEED`` is how many times faster than real time the account runs, ``SECONDS`` is the timeout of
each wait, and ``NODES`` names the ECS services, which run one node each.
"""

import sys
from pathlib import Path

SPEED, SECONDS = 20, 600
NODES = ("node-1", "node-2", "node-3")
BIN = Path(sys.executable).parent
