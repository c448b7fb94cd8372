"""The Lambda handlers specific to rolling deployments. ``FunctionSpec.module`` selects them."""
