"""TODO"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass
class Clock:
    time: float = 1000.0

    def now(self) -> float:
        return self.time

    def sleep(self, seconds: float) -> None:
        self.time += seconds
