"""etcd's part of the launcher (:mod:`quorumshift.launcher`).

``member`` decides when etcd starts, and starts it. ``client`` tracks the leader. ``proxy`` serves
``service.port``, unless that is etcd's own. ``revisions`` chooses where a restored cluster's
revisions start.
"""
