"""ZooKeeper's part of the launcher (:mod:`quorumshift.launcher`)."""
