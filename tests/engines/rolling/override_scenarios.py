"""TODO"""

OLD, NEW = ["11"] * 3, ["12"] * 3


def locked(at):
    now = at.world.hub.now
    return sorted(t.set.group for t in at.world.service.staying if (t.locked_until or 0) > now)


def subjects(at):
    return [subject.partition(": ")[2] for _, subject, _ in at.world.aws.messages]


def hang(at, *services):
    for task in at.world.service.tasks:
        if task.set.group in services:
            at.world.cluster.at(task.address).up = False
    at.world.service.touch()
