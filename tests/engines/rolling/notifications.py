"""TODO"""


def subjects(at):
    return [subject.partition(": ")[2] for _, subject, _ in at.world.aws.messages]


def until_message(at, start):
    at.until(lambda: any(subject.startswith(start) for subject in subjects(at)))
