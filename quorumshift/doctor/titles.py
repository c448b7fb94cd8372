"""Display titles for the checks and groups whose names don't explain themselves.

Names are stable identifiers, which JSON output uses. Text output shows the title instead, and
``--skip-check`` accepts either.
"""

TITLES = {
    "all of it": "all checks",
    "who am I": "AWS identity",
    "ways out": "egress",
    "way out of tasks": "task egress",
    "way out of functions": "Lambda egress",
    "functions of the hooks": "hook functions",
    "functions of the states": "workflow functions",
    "under way": "active deployment",
    "deployments may do their work": "deployment permissions",
    "roles of its own hooks": "existing hook roles",
    "image that serves": "current image",
    "fewest tasks": "minimum task count",
    "guess": "guessed server type",
    "look": "cluster query",
    "what the nodes tell": "read-only checks",
    "what the nodes do": "cluster changes",
}


def title_of(name: str) -> str:
    """Return the title for a name, keeping any list of services that follows it."""
    check_name, bracket, services = name.partition(" (")
    return TITLES.get(check_name, check_name) + bracket + services
