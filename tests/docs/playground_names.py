"""The names that ``init`` gives the playground's guard and its ECS cluster."""

GUARD, CLUSTER = "node", "main"
