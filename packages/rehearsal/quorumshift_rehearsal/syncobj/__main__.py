"""One task of the sample over PySyncObj: ``python -m quorumshift_rehearsal.syncobj``."""

import sys

from quorumshift_rehearsal.service.__main__ import main

if __name__ == "__main__":
    sys.exit(main("quorumshift_rehearsal.syncobj.task"))
