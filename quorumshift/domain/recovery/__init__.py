"""Decides how ``quorumshift recover`` brings back a lost quorum or deleted data.

``quorum_recovery`` plans for a cluster that is down: it restarts the best survivor alone, or else
restores a snapshot. ``overwrite`` replaces the data of a working cluster with a snapshot.

The operator confirms every plan, and ``usecases/recovery/recover.py`` carries it out.
"""
