"""Experiments that check our assumptions about other systems.

``quorumshift probe`` tests undocumented AWS behaviour (see ``questions``), and
``quorumshift raft check`` tests whether a user's server supports a handover (see ``raft_check``).
"""
