"""Runs a program so that it dies with the test process: ``python -m tests.servers.etcd.process
PROGRAM OPTIONS``."""

import os
import sys

from awsstage.core.processes import die_with_parent

if __name__ == "__main__":
    die_with_parent()
    os.execv(sys.argv[1], sys.argv[1:])
