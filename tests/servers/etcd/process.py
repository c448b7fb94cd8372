"""``python -m tests.servers.etcd.process ETCD OPTIONS``: it ends when the tests end."""

from __future__ import annotations

import os
import sys

from awsstage.core.processes import die_with_parent

if __name__ == "__main__":
    die_with_parent()
    os.execv(sys.argv[1], sys.argv[1:])
