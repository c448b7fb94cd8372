"""Rehearses deployments against the embedded AWS."""

CODEDEPLOY, ECS = ENGINES = ("codedeploy", "ecs")
"""The blue/green engines that the embedded AWS can play."""
ROLLING = "rolling"
