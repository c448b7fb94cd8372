"""The machine's clock."""

import time


class SystemClock:
    """Implements ``ports.Clock``."""

    def now(self) -> float:
        """Epoch seconds."""
        return time.time()

    def sleep(self, seconds: float) -> None:
        """Wait."""
        time.sleep(seconds)
