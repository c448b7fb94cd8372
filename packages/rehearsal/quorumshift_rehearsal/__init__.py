"""Rehearses deployments against the embedded AWS."""

CODEDEPLOY, ECS = ENGINES = ("codedeploy", "ecs")
"""The engines that the embedded AWS can play."""
