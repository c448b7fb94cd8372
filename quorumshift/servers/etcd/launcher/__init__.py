"""etcd's part of the launcher (:mod:`quorumshift.launcher`).

``member`` decides when etcd starts, and starts it. ``client`` tracks the leader. ``proxy`` forwards
users' requests to the leader.
"""
