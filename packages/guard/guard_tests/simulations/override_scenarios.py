"""Provides helpers that hang nodes and inspect locks by service name.

``OLD`` and ``NEW`` are the three tasks' revision numbers before and after a deployment.
"""

OLD, NEW = ["11"] * 3, ["12"] * 3


def list_locked_services(cli):
    now = cli.world.hub.now
    return sorted(
        task.set.group for task in cli.world.service.staying if (task.locked_until or 0) > now
    )


def list_subjects(cli):
    """Return each notification's subject, without the guard's name."""
    return [subject.partition(": ")[2] for _, subject, _ in cli.world.aws.messages]


def hang_services(cli, *services):
    """Make these services' nodes stop responding, while their tasks keep running."""
    for task in cli.world.service.tasks:
        if task.set.group in services:
            cli.world.cluster.at(task.address).up = False
    cli.world.service.touch()
