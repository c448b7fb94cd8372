"""``python -m quorumshift.cli.action``."""

import sys

from quorumshift.cli.action.main import main

sys.exit(main())
