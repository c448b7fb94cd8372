"""Implements the interfaces in ``quorumshift.ports`` with AWS, HTTP, gRPC and the system clock.

Clients for a particular server, such as etcd, are in ``quorumshift.servers``.
"""
