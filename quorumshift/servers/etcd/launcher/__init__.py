"""etcd's part of the launcher (:mod:`quorumshift.launcher`).

``main``       starts the other parts
``settings``   checks the user's settings
``member``     decides when etcd starts, and starts it
``client``     calls the members, and tracks the leader
``security``   keeps authentication on, if the service has ``raft.secure``
``users``      gives etcd the users in the service's secrets
``memory``     divides the task's memory among connections, requests and etcd's log
``proxy``      serves ``service.port``, unless that is etcd's own
``checks``     tells the Lambda functions whether this task can join, and serves its clients
``revisions``  raises a restored cluster's revision
"""
