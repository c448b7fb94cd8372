"""Turns the engine strings that ``world`` defines into readable test IDs."""

_OPTIONS = {
    "outside": "another tool deploys",
    "deaf": "events are lost",
    "same": "same revision",
    "tagged": "same image tag",
    "forced": "forced deployment",
    "stingy": "ECS won't renew locks",
    "anew": "ECS's rollback replaces every task",
    "declared": "declared server",
    "hold": "roll_back_others is false",
    "older": "roll_back_others is unset",
    "one-way": "irreversible upgrade",
}


def describe_setup(engine):
    """Return the engine string's shape, followed by a phrase for each option."""
    shape, *options = engine.removeprefix("rolling:").split(",")
    return ", ".join([shape, *(_OPTIONS.get(option, option) for option in options)])
