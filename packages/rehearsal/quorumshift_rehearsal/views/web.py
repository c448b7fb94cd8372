"""``rehearse --web``: a live web page that follows the whole rehearsal."""

import threading
import time
from typing import TYPE_CHECKING, Any, TextIO

from awsstage.stepfunctions.in_process_history import InProcessStepFunctions
from quorumshift.adapters.aws.stepfunctions.executions import (
    HandoverHistories,
    StepFunctionsExecutions,
)
from quorumshift.cli.live_page import LivePage
from quorumshift.report.web.page import PageModel, add_handovers
from quorumshift_rehearsal.deploying.execution import machine_arn
from quorumshift_rehearsal.page import build_load_series
from quorumshift_rehearsal.views.view import View

if TYPE_CHECKING:
    from awsstage.core.world import Event
    from quorumshift_rehearsal.run import Rehearsal

MAX_UPDATE_INTERVAL_SECONDS = 1.0
SETTLED_SECONDS = 2
"""How long to hold back a second's statistics, so that nearly all of its requests have finished."""


class WebView(View):
    """Shows the setup's progress on a live page, and then the first ``deploy`` execution."""

    def __init__(self, rehearsal: Rehearsal, stream: TextIO) -> None:
        world, names = rehearsal.world, rehearsal.configuration.names
        self._rehearsal = rehearsal
        self._machine = names.deploy
        client = InProcessStepFunctions()
        self._executions = StepFunctionsExecutions(client, machine_arn(names.deploy))
        self._handovers = HandoverHistories(client, machine_arn(names.handover))
        self._model = PageModel(
            rehearsal.configuration.raft.policy, rehearsal.configuration.names.cluster
        )
        self._arn = ""
        self._last_event_number = self._next_second = 0
        self._page = LivePage(lambda action: f"{action} is not available in a rehearsal")
        self._changed = threading.Event()
        self._closed = False
        print(f"live page (local access only): {self._page.url}", file=stream, flush=True)
        self._page.tell({"began": time.time(), "title": "Rehearsal"})
        world.events.listen(self._on_event)
        self._thread = threading.Thread(target=self._send_updates, name="page", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Send a last update, and stop serving the page."""
        if not self._closed:
            self._closed = True
            self._changed.set()
            self._thread.join()
            self._page.close()

    def _on_event(self, event: Event) -> None:
        """Record the first deployment's ARN, and forward progress messages to the page until then.
        Wake the update thread whenever an execution advances."""
        if event.kind == "execution" and event.data["machine"] == self._machine and not self._arn:
            self._arn = self._executions.arn(str(event.data["execution"]))
        if event.kind == "stage" and not self._arn:
            now = time.time()
            entry = {"at": now, "kind": "rehearsal", "text": event.text}
            self._page.tell({"frames": [{"at": now, "says": event.text}], "news": [entry]})
        elif event.kind in ("execution", "state"):
            self._changed.set()

    def _send_updates(self) -> None:
        """Update the page after each change and at least once a second, and once more after
        closing."""
        while True:
            self._changed.wait(MAX_UPDATE_INTERVAL_SECONDS)
            self._changed.clear()
            is_last_update = self._closed
            try:
                self._page.tell(
                    {
                        **self._fetch_deployment_update(),
                        "load": self._take_new_load_points(),
                        "note": "",
                    }
                )
            except Exception as error:  # noqa: BLE001 # a view must never break a rehearsal
                self._page.tell({"note": f"{type(error).__name__}: {error}"})
            if is_last_update:
                return

    def _fetch_deployment_update(self) -> dict[str, Any]:
        """Read the execution's new history events, and return the resulting update for the page."""
        if not self._arn:
            return {}
        execution = self._executions.describe(self._arn)
        events = self._executions.history(self._arn, self._last_event_number)
        for event in events:
            self._model.add_event(event)
            self._last_event_number = event.number
        add_handovers(self._model, self._handovers)
        return self._model.build_update(execution, time.time())

    def _take_new_load_points(self) -> list[dict[str, Any]]:
        """Return the load statistics for the completed seconds that haven't been sent yet."""
        load = self._rehearsal.load
        if load is None or (snapshot := load.latest()) is None:
            return []
        new_seconds = [
            second
            for second in snapshot.recent
            if self._next_second <= second.at < snapshot.at - SETTLED_SECONDS
        ]
        if new_seconds:
            self._next_second = new_seconds[-1].at + 1
        return build_load_series(snapshot.began, new_seconds)
