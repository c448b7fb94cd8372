"""Runs blocking calls outside the event loop."""

import asyncio
import contextlib
import functools
import threading
from collections.abc import Callable


async def run_in_daemon_thread[T](call: Callable[[], T]) -> T:
    """Run ``call`` in a new daemon thread, and return its result.

    Python waits for the event loop's thread pool at exit, so using the pool would let an
    unresponsive database keep the task from stopping.
    """
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def deliver(set_outcome: Callable[[], None]) -> None:
        if not future.done():  # otherwise, the caller was cancelled
            set_outcome()

    def run() -> None:
        try:
            set_outcome = functools.partial(future.set_result, call())
        except Exception as error:  # noqa: BLE001 # re-raised in the caller
            set_outcome = functools.partial(future.set_exception, error)
        with contextlib.suppress(RuntimeError):  # the loop is closed: the process ends
            loop.call_soon_threadsafe(deliver, set_outcome)

    threading.Thread(target=run, name="aside", daemon=True).start()
    return await future
