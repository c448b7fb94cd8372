"""etcd's part of the launcher (:mod:`quorumshift.launcher`).

``main``       starts the other parts
``settings``   checks the user's settings
``member``     decides when etcd starts, and starts it
``client``     calls the members, and tracks the leader
``security``   keeps authentication on, if the service has ``raft.secure``
``proxy``      serves ``service.port``, unless that is etcd's own
``checks``     tells the Lambda functions whether this task can join, and serves its clients
``revisions``  raises a restored cluster's revision
"""
