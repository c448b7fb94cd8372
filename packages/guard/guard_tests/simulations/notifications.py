"""Reads and waits for the simulated guard's notifications."""


def list_subjects(cli):
    """Return each notification's subject, without the guard's name."""
    return [subject.partition(": ")[2] for _, subject, _ in cli.world.aws.messages]


def wait_for_notification(cli, subject_prefix):
    cli.until(lambda: any(subject.startswith(subject_prefix) for subject in list_subjects(cli)))
