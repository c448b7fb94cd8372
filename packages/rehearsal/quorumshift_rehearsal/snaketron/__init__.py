"""The sample SnakeTron: the game's intended design, implemented on top of an etcd member.

Players on WebSockets, Raft behind gRPC, nodes found through PostgreSQL. What is a member of what,
and who leads, is etcd's business (rehearsal/service); etcd's own ports are nobody else's.
"""
