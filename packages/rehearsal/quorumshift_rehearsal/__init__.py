"""Rehearses deployments against a simulated AWS account."""

CODEDEPLOY, ECS = ENGINES = ("codedeploy", "ecs")
"""The blue/green engines that the simulator supports."""
ROLLING = "rolling"
