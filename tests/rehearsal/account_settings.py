"""TODO"""

import sys
from pathlib import Path

SPEED, SECONDS = 20, 600
NODES = ("node-1", "node-2", "node-3")
BIN = Path(sys.executable).parent
