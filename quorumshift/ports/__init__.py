"""What the product needs from the outside, as protocols.

The implementations are in ``quorumshift/adapters``. Each protocol raises ``Transient`` for a
failure that another try may cure. The words are the domain's and not those of one deployment
engine, so that ECS's own blue/green deployments fit behind the same protocols as CodeDeploy's.
"""
