"""Finds the instructions in a command's output, as an operator would who knows nothing else.

A condition such as "only if it cannot be recovered" is true, because the operator can't repair a
task. The operator doesn't undo a restore, or choose another snapshot unless told to.
"""

import re

STATUS = "quorumshift status"
STOP = "aws ecs stop-task"
_COMMAND = re.compile(r"`(quorumshift (?:recover|replace|doctor|status)\b[^`]*)`")
_COMMAND_LINE = re.compile(r"^ +(quorumshift recover .*)$", re.MULTILINE)
_STOP_TASKS = re.compile(r"\b[Ss]top (task arn:[\d.]*\d(?:(?:,| and) task arn:[\d.]*\d)*)")
_REPEAT = re.compile(r"run this command again|repeat this command|try again")
_KEEP_TASKS = re.compile(r"leave all tasks running|do not stop [\w ]+[.;]", re.IGNORECASE)
_UNDO = re.compile(r"To\s+undo\s.*?--overwrite", re.DOTALL)
_PROGRESS = re.compile(r"\A.*Type the service name to continue:", re.DOTALL)


def flatten(text):
    return " ".join(text.split())


def _select_advice(output):
    """Return the ``next`` row of ``status``, or what another command printed after its prompts."""
    if output.command == STATUS:
        return re.search(r"^next .*?\n\n", output.text, re.DOTALL | re.MULTILINE)[0]
    return _UNDO.sub("", _PROGRESS.sub("", output.text))


def list_tasks_to_stop(text):
    return [
        task
        for tasks in _STOP_TASKS.findall(flatten(text))
        for task in re.findall(r"arn:[\d.]*\d", tasks)
    ]


def list_commands(text):
    """Return the commands in backticks or on lines of their own, without any template."""
    commands = [*_COMMAND_LINE.findall(text), *_COMMAND.findall(flatten(text))]
    return [command for command in dict.fromkeys(commands) if "…" not in command]


def find_steps(output):
    """Return the commands that the output tells the operator to run, in order."""
    advice = _select_advice(output)
    tasks = list_tasks_to_stop(advice)
    steps = [f"{STOP} {' '.join(tasks)}"] if tasks else []
    if restores := list_restore_commands(advice):
        return [*steps, restores[0]]
    if output.command != STATUS and _REPEAT.search(flatten(advice)):
        return [*steps, output.command]
    commands = list_commands(advice)
    # `doctor` finds nothing wrong, so the operator goes on to the command after it.
    return [*steps, *commands[: 2 if commands[:1] == ["quorumshift doctor"] else 1]]


def find_contradiction(output):
    """Return the words with which one output says both to stop a task and not to, if it does."""
    keep = _KEEP_TASKS.search(flatten(output.text))
    tasks = list_tasks_to_stop(output.text)
    return f"{keep[0]!r}, but also to stop {tasks[0]}" if keep and tasks else ""


def list_restore_commands(text):
    """Return the commands that restore a particular snapshot, other than to undo a restore."""
    return [command for command in list_commands(_UNDO.sub("", text)) if "--snapshot" in command]
