"""Settings and fixtures for every test. ``tests/suites.py`` decides which tests run."""

import gc
import signal
from collections import Counter
from collections.abc import Iterator

import pytest
from hypothesis import HealthCheck, settings

from awsstage.testing.isolation import isolate_from_aws
from quorumshift.cli.signals import SIGNALS

pytest.register_assert_rewrite(
    "tests.rehearsal.commands.blue_green_steps",
    "tests.rehearsal.command_runner",
    "tests.rehearsal.commands.rolling_steps",
    "tests.rehearsal.commands.stage",
)

# By default Hypothesis fails an example that takes 200 ms, as any may on a busy machine.
settings.register_profile("untimed", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")


def pytest_configure() -> None:
    isolate_from_aws()
    gc.set_threshold(100_000, 50, 100)  # the defaults make a simulation take a sixth longer


@pytest.fixture(autouse=True)
def _signals_as_before() -> Iterator[None]:
    """Restore the signal handlers after each test.

    A CLI command sets handlers for the rest of its process. A child that a later test forks would
    inherit them, and could survive SIGTERM.
    """
    handlers = {number: signal.getsignal(number) for number in SIGNALS}
    yield
    for number, handler in handlers.items():
        signal.signal(number, handler)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Exempt the objects that test collection creates from garbage collection.

    These 600,000 objects live until pytest exits. Scanning them would take a quarter of the
    collection time, and slow down the tests.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print how many fault simulations (tests/crash) ran, by kind and outcome."""
    counts: dict[str, Counter[str]] = {}
    for reports in terminalreporter.stats.values():
        for report in reports:
            for name, value in getattr(report, "user_properties", ()):
                if name == "crash" and report.when == "call":
                    counts.setdefault(value[0], Counter()).update(value[1])
    for kind, outcomes in counts.items():
        breakdown = ", ".join(f"{outcome} {count:,}" for outcome, count in outcomes.most_common())
        terminalreporter.write_line(
            f"crash matrix, {kind}: {outcomes.total():,} runs ({breakdown})"
        )
