"""The guard's stack, built from the constructs in the repository's ``infra`` folder.

In a team's own CDK app that folder can be imported only as ``quorumshift._infra``, which type
checkers can't follow. So each module here names its imports from there twice.
"""
