"""Provides a fake clock that starts at 1000 s and advances only when a test sleeps."""

from dataclasses import dataclass


@dataclass
class Clock:
    time: float = 1000.0

    def now(self) -> float:
        return self.time

    def sleep(self, seconds: float) -> None:
        self.time += seconds
