"""The interfaces for all I/O, which ``quorumshift.adapters`` implements.

A method raises ``Transient`` if a retry might succeed. The interfaces use the domain's terms
instead of one engine's, so that they fit both CodeDeploy and ECS blue/green deployments.
"""
