"""The sample SnakeTron: the game's intended design, implemented on top of an etcd member.

Players connect over WebSockets, Raft is controlled over gRPC, and nodes find each other through
PostgreSQL. etcd handles membership and elections (see ``service``), and its ports are internal.
"""
