"""Writes the ``AWSSTAGE_INSTANCES`` file, from which a service's tasks can discover each other."""

import json
import os
import threading
from collections.abc import Iterable
from pathlib import Path

from awsstage.ecs.tasks.record import TaskRecord


class InstancesFile:
    """A JSON file that lists the tasks with a running process, as ``{"instances": [{"address",
    "sequence", "task", "digest"}]}``."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._lock = threading.Lock()
        self._written = ""

    def write(self, tasks: Iterable[TaskRecord]) -> None:
        """Replace the file atomically if its contents have changed. ``tasks`` is consumed under the
        lock, so that the last writer sees the latest state."""
        with self._lock:
            text = json.dumps(
                {
                    "instances": [
                        {
                            "address": task.address,
                            "sequence": task.sequence,
                            "task": task.arn,
                            "digest": task.image_digest,
                        }
                        for task in tasks
                        if task.pid is not None
                    ]
                },
                indent=1,
            )
            if text == self._written:
                return
            draft = self.path.with_suffix(".new")
            draft.write_text(text)
            os.replace(draft, self.path)
            self._written = text
