"""Tests the HTML report and the live deployment page in a real Chromium, if one is installed.

Elements are read by ID: ``says`` is the headline, ``link`` is the connection or action status,
``path`` lists the steps, and ``lanes`` has a timeline for each node. In the page's data, ``frames``
are the changes over time and ``news`` is the event log. ``LivePage.tell`` sends an update to the
browser.

``build_report_data()`` simulates a successful handover from b1–b3 to g1–g3. The classes ``l-old``
and ``l-new`` mark a lane's old and new versions, and ``t-turn`` marks a reversal.
"""

import contextlib
import threading
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

from awsstage.testing.service import until
from quorumshift.cli.live_page import LivePage, WebView
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.approval import TRAFFIC, ApprovalPoint
from quorumshift.names import Names
from quorumshift.report.read.frames import STAGE_CAPTIONS
from quorumshift.report.web.page import render_html
from tests.browser import CHROMIUM, CHROMIUM_MISSING, chromium
from tests.guard_harness import import_guard_harness
from tests.report.web.histories import (
    build_long_report_data,
    build_report_data,
    build_reversed_handover_data,
    iter_live_updates,
    simulate_histories,
)
from tests.report.web.hostile_report import HOSTILE
from tests.report.web.page_reader import RECORD_CONNECTION_MESSAGES, get_visible_text, wait_for_text

if TYPE_CHECKING:
    from playwright.sync_api import Browser, Page

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not CHROMIUM, reason=CHROMIUM_MISSING)]
WIDTHS = (320, 390, 768, 1280, 2560)
"""In CSS pixels: the narrowest that WCAG asks for (1.4.10), a phone, a tablet, a laptop, a wall."""
ROLLED_BACK = "stop:deployment@66"
APPROVED = "approve@40"
"""Fault schedules that stop or approve the deployment at that second (see
tests/crash/faults.py)."""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as instance:
        yield instance


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    """Yield a new page without Playwright's timeouts. Any JavaScript error fails the test."""
    errors: list[str] = []
    with contextlib.closing(browser.new_context()) as context:
        context.set_default_timeout(0)
        page = context.new_page()
        page.on("pageerror", lambda error: errors.append(str(error)))
        yield page
    assert errors == []


Open = Callable[..., None]


@pytest.fixture
def opened(page: Page, tmp_path: Path) -> Open:
    """Return a function that opens a report, either ``seconds`` after the start or at the end."""
    file = tmp_path / "page.html"

    def show(data: dict[str, Any], seconds: float | None = None) -> None:
        file.write_text(render_html(data))
        page.goto(file.as_uri() + ("" if seconds is None else f"#at={seconds}"))

    return show


def test_report_shows_the_selected_moment_and_renders_a_hostile_cause_as_text(
    page: Page, opened: Open
) -> None:
    data = build_report_data()
    step = next(frame for frame in data["frames"] if "promote g1" in frame.get("says", ""))
    opened({**data, "cause": HOSTILE}, step["at"] - data["began"])
    assert get_visible_text(page, "says") == "Moving the votes to green: promote g1"
    assert get_visible_text(page, "quorum").startswith(
        "3 of 3 voters healthy (2 required), so 1 can fail. Leader: b1"
    )
    assert "lag 0" in get_visible_text(page, "nodes")
    page.get_by_label("Timeline position").press("End")
    assert get_visible_text(page, "says") == "Deployed: task definition current"
    assert get_visible_text(page, "cause").startswith("</script><script>alert(1)</script>")


def test_a_poll_during_a_membership_change_is_not_shown_as_unhealthy_voters(
    page: Page, opened: Open
) -> None:
    data = build_report_data()
    last = [frame for frame in data["frames"] if frame.get("cluster")][-1]
    last["cluster"] |= {"healthy": 0, "tolerance": -2, "isChanging": True}
    opened(data)
    assert get_visible_text(page, "quorum").startswith("The membership is changing. Leader: g")


def test_handover_reversal_is_marked_in_the_step_list_and_on_the_timeline(
    page: Page, opened: Open
) -> None:
    opened(build_reversed_handover_data())
    before, after = get_visible_text(page, "path").split("rolled back to blue: ")
    assert "from here the quorum needs green" in before
    assert "remove g" in after
    assert page.locator(".t-turn").get_attribute("d")
    assert page.locator("#legend li:visible").count() == page.locator("#track path").count()


def test_every_stage_has_an_accessible_status_label(page: Page, opened: Open) -> None:
    opened(build_report_data())
    stages = page.locator("#stages").get_by_role("img", name="done").all()
    assert len(stages) == len(STAGE_CAPTIONS)


def test_report_of_a_running_deployment_shows_the_elapsed_time_when_written(
    page: Page, opened: Open
) -> None:
    data = build_report_data()
    opened({**data, "ending": "running", "ended": None, "now": data["began"] + 200})
    assert get_visible_text(page, "clock") == "running for 3:20"


@pytest.mark.parametrize(
    ("schedule", "seen", "ends"),
    [
        ("", "Moving the votes to green: promote g2", "Deployed"),
        (ROLLED_BACK, "Stops the deployment if it is still running", "Rolled back"),
        (APPROVED, "Waiting for approval", "Deployed"),
    ],
)
def test_live_page_updates_automatically_and_logs_every_event(
    page: Page, schedule: str, seen: str, ends: str
) -> None:
    """The log includes events from before the page was opened. ``seen`` is a headline that must
    appear along the way, and ``ends`` is the start of the final headline."""
    live, data, heard = LivePage(lambda action: action), build_report_data(schedule), False
    with contextlib.closing(live):
        for number, update in enumerate(iter_live_updates(schedule)):
            live.tell(update)
            if number == 0:
                page.goto(live.url)
            if any(seen in frame.get("says", "") for frame in update["frames"]) and not heard:
                wait_for_text(page, "says", seen)
                heard = True
        wait_for_text(page, "says", data["heading"])
    assert heard
    assert data["title"].startswith(ends)
    assert " ".join(get_visible_text(page, "cause").split()).lower() == data["cause"].lower()
    assert get_visible_text(page, "link") == ""
    log = page.locator("#log").text_content() or ""
    assert [one["text"] for one in data["news"] if one["text"] not in log] == []


def test_a_rollbacks_heading_is_one_line_with_the_outcome_and_its_cause(page: Page) -> None:
    data = build_report_data("alarm@60+30")
    page.set_viewport_size({"width": 768, "height": 800})
    page.set_content(render_html(data))
    assert get_visible_text(page, "says") == "Rolled back: an alarm fired"
    count_lines = "h1 => h1.offsetHeight / parseFloat(getComputedStyle(h1).lineHeight)"
    assert round(page.locator("#says").evaluate(count_lines)) == 1


def test_a_rollbacks_header_states_the_outcome_and_its_cause_once(page: Page, opened: Open) -> None:
    data = build_report_data("alarm@60+30")
    opened(data)
    header = page.locator("header").inner_text()
    assert (header.count("Rolled back"), header.count("an alarm fired")) == (1, 1)
    assert "AlarmRang" in header
    assert get_visible_text(page, "cause").startswith("sample-5xx (Threshold Crossed).")
    assert data["title"] in get_visible_text(page, "facts")


@pytest.mark.parametrize("seconds", [None, 30], ids=["at the end", "during a replay"])
def test_the_heading_is_the_first_text_on_the_page(
    page: Page, opened: Open, seconds: float | None
) -> None:
    opened({**build_report_data(ROLLED_BACK), "environment": "prod"}, seconds)
    first, second, *_ = filter(None, page.locator("body").inner_text().splitlines())
    assert (first, second) == (get_visible_text(page, "says"), "Environment: prod")


def test_a_replay_still_shows_how_the_deployment_ended(page: Page, opened: Open) -> None:
    data = build_report_data(ROLLED_BACK)
    opened(data, 30)
    assert get_visible_text(page, "title") == data["title"]


class DisconnectingPage(LivePage):
    """A live page that drops its next message and the connection when ``cut`` is set."""

    def __init__(self, act: Callable[[str], str]) -> None:
        self.cut = threading.Event()
        super().__init__(act)

    def hear(self, after: int, write: Callable[[str], None]) -> None:
        def send(text: str) -> None:
            if text and self.cut.is_set():
                self.cut.clear()
                raise ConnectionResetError
            write(text)

        super().hear(after, send)


def test_live_page_reports_a_lost_connection_and_reconnects_without_missing_events(
    page: Page,
) -> None:
    live, (first, *rest) = DisconnectingPage(lambda action: action), iter_live_updates()
    with contextlib.closing(live):
        live.tell(first)
        page.goto(live.url)
        page.evaluate(RECORD_CONNECTION_MESSAGES)
        until(lambda: live.listeners)
        live.cut.set()
        for update in rest:
            live.tell(update)
        wait_for_text(page, "says", "Deployed")
    messages = page.evaluate("told")  # every text that `link` has shown
    assert "no longer updating, because the quorumshift command has exited." in messages[0]
    assert messages[-1] == get_visible_text(page, "link") == ""
    log = page.locator("#log").text_content() or ""
    assert [one["text"] for one in build_report_data()["news"] if one["text"] not in log] == []


def test_live_page_has_a_title_before_the_first_update(page: Page) -> None:
    """Without a title, the tab would show the URL, which acts as the page's password."""
    first = next(iter(iter_live_updates()))
    with contextlib.closing(LivePage(lambda action: action)) as live:
        page.goto(live.url)
        assert (page.title(), get_visible_text(page, "says")) == ("Deployment", "Starting")
        live.tell(first)
        wait_for_text(page, "about", first["execution"])
        assert first["execution"] in page.title()


def test_live_page_replaces_the_stop_button_with_a_command_after_the_cli_exits(page: Page) -> None:
    live, updates = LivePage(lambda action: action), list(iter_live_updates())
    with contextlib.closing(live):
        for update in updates[:9]:  # the deployment is still running
            live.tell(
                {**update, "actions": [{"name": "stop", "label": "Stop", "does": "Stop it."}]}
            )
        page.goto(live.url)
        page.get_by_role("button", name="Stop").wait_for()
    wait_for_text(page, "link", f"To stop it, run: quorumshift stop {updates[0]['execution']}")
    assert page.get_by_role("button", name="Stop").count() == 0


@pytest.mark.seam("browser")
def test_deployment_can_be_approved_with_the_keyboard_after_a_confirmation(page: Page) -> None:
    """The dialog focuses Cancel, so pressing Enter twice by mistake approves nothing."""
    execution, deploy, _ = simulate_histories(APPROVED)
    running = replace(execution, status="RUNNING", stopped=None)
    answers: list[tuple[str, bool]] = []

    def decide(which: str, pause: ApprovalPoint, *, approved: bool, who: str) -> Any:
        assert pause is TRAFFIC
        answers.append((which, approved))
        return pause, SimpleNamespace(reason=f"approved by {who}")

    configuration = SimpleNamespace(raft=SimpleNamespace(policy=Policy()))
    which: list[str] = []
    service: Any = SimpleNamespace(
        configuration=configuration,
        names=Names("sample"),
        installed_environment="prod",
        why_other_release=lambda: "",
        options=SimpleNamespace(config="quorumshift.toml", region=None, profile=None),
        wiring=SimpleNamespace(
            handover_histories=SimpleNamespace(read_new_events=lambda _: []),
            deployments=SimpleNamespace(active=lambda: which[-1]),
            job=lambda _: SimpleNamespace(approver=SimpleNamespace(decide=decide)),
        ),
    )
    with contextlib.closing(WebView(service, running)) as view:
        for event in deploy:
            view.model.add_event(event)
            view.show(view.model.read_scene(running, event.at), [])
            if view.model.progress.approval:
                break
        which.append(view.model.data.deployment.id)
        page.goto(view.url)
        wait_for_text(page, "says", "Waiting for approval")
        assert get_visible_text(page, "environment") == "Environment: prod"
        assert page.title().startswith("sample · prod · ")
        assert page.locator("#trial a").get_attribute("href") == "https://lb.example:9090"
        looks = "all => all.map(one => getComputedStyle(one)).map(s => s.color + s.backgroundColor)"
        buttons = page.locator("#actions button, #play")
        assert buttons.all_inner_texts() == ["Approve", "Reject", "Stop and roll back", "Replay"]
        assert len(set(buttons.evaluate_all(looks))) == 4  # each has its own colours
        page.keyboard.press("Tab")
        assert get_focused_label(page) == "Approve"
        page.keyboard.press("Enter")
        assert (
            get_visible_text(page, "does")
            == "Shift traffic to the new version. The Raft cluster is checked first."
        )
        assert get_visible_text(page, "ask-environment") == "Environment: prod"
        assert get_focused_label(page) == "Cancel"
        page.keyboard.press("Enter")
        assert answers == []
        page.keyboard.press("Enter")
        page.keyboard.press("Tab")
        page.keyboard.press("Enter")
        wait_for_text(page, "link", "was approved by")
        assert answers == [(which[0], True)]


def test_an_approval_shows_the_time_left_and_links_only_to_http(page: Page, opened: Open) -> None:
    data = build_report_data()
    asks = {"testUrl": "javascript:alert(1)", "until": data["began"] + 100}
    data["frames"][0]["approval"] = asks
    opened(data, 10)
    assert get_visible_text(page, "left").startswith("About 1:30 left")
    assert asks["testUrl"] in get_visible_text(page, "trial")
    assert page.locator("#trial a").count() == 0
    page.get_by_label("Timeline position").press("End")
    assert get_visible_text(page, "approval") == ""


def get_focused_label(page: Page) -> str:
    label = page.evaluate(
        "document.activeElement.ariaLabel ?? document.activeElement.innerText.split('\\n')[0]"
    )
    return str(label)


def test_tab_order_runs_from_top_to_bottom(page: Page, opened: Open) -> None:
    opened(build_report_data(ROLLED_BACK))
    order, tops = [], []
    while True:
        page.keyboard.press("Tab")
        if page.evaluate("document.activeElement === document.body"):
            break
        order.append(get_focused_label(page))
        tops.append(page.evaluate(FOCUSED_SECTION_TOP))
    assert order[:2] == ["Replay", "Timeline position"]
    assert tops == sorted(tops)


FOCUSED_SECTION_TOP = """() => {
    const part = document.activeElement.closest("header, body > section, main > section");
    return part.getBoundingClientRect().top + scrollY;
}"""


def test_long_report_lists_only_the_500_events_around_the_selected_moment(
    page: Page, opened: Open
) -> None:
    data = build_long_report_data(10_000)
    opened(data)
    assert page.locator("body *").count() < 3000
    assert get_visible_text(page, "unlisted").startswith("9,500 earlier events are not listed.")
    assert page.locator("#log li").last.is_visible()
    halfway = data["news"][5000]["at"] - data["began"]
    page.evaluate(f"location.hash = 'at={halfway}'")
    wait_for_text(page, "unlisted", "4,750 earlier and 4,750 later events are not listed.")
    assert page.locator("#log li").count() == 500
    here = page.locator("#log li:not(.later)").last
    assert here.locator("a").get_attribute("href") == f"#at={halfway:.2f}"


def build_crowded_report_data() -> dict[str, Any]:
    """Return data that fills every section of the page, and contains long unbreakable words."""
    data, long = build_report_data(ROLLED_BACK), "registry.example/a/very/long/name" * 4
    votes = {"goal": "green", "done": 0, "crossed": True, "refused": long}
    last = {"at": data["ended"], "alarms": [f"alarm-{long}"], "votes": votes}
    last["turns"] = [{"done": 0, "goal": "blue", "why": long}]
    return {
        **data,
        "facts": {**data["facts"], "image": long},
        "frames": [*data["frames"], last],
        "tasks": [{"task": "0123456789abcdef", "reason": long, "log": f"{long}\nno more"}],
        "load": [
            {"at": data["began"] + n, "total": 50, "failed": n % 9, "slowest": 9.0 * n}
            for n in range(60)
        ],
        "note": f"AWS does not answer: {long}",
    }


def test_no_element_overflows_horizontally_at_any_screen_width(page: Page, opened: Open) -> None:
    opened(build_crowded_report_data())
    for width in WIDTHS:
        page.set_viewport_size({"width": width, "height": 800})
        assert page.evaluate(FIND_OVERFLOWING_ELEMENTS) == [], f"{width} pixels wide"


FIND_OVERFLOWING_ELEMENTS = """() => [...document.querySelectorAll("body *")].filter((one) => {
    const box = one.getBoundingClientRect();
    return box.width && (box.left < 0 || box.right > document.documentElement.clientWidth + 0.5);
}).map((one) => one.outerHTML.slice(0, 200))"""


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_all_text_meets_the_wcag_contrast_ratio(page: Page, opened: Open, scheme: Any) -> None:
    """WCAG 1.4.3 requires a ratio of 4.5 to 1."""
    page.emulate_media(color_scheme=scheme)
    data = build_crowded_report_data()
    halfway = next(frame["at"] for frame in data["frames"] if "votes" in frame) - data["began"]
    for moment in (halfway, None):
        opened(data, moment)
        assert page.evaluate(FIND_LOW_CONTRAST_TEXT) == []


FIND_LOW_CONTRAST_TEXT = """() => {
    const seen = document.createElement("canvas").getContext("2d", { willReadFrequently: true });
    const brush = (colours) => {
        seen.clearRect(0, 0, 1, 1);
        for (const colour of colours) {
            seen.fillStyle = colour;
            seen.fillRect(0, 0, 1, 1);
        }
        return [...seen.getImageData(0, 0, 1, 1).data].slice(0, 3);
    };
    const light = (colour) => {
        const [red, green, blue] = colour.map((one) => {
            const part = one / 255;
            return part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4;
        });
        return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
    };
    const found = [];
    for (const one of document.querySelectorAll("body *")) {
        const text = [...one.childNodes].some((child) => child.nodeType === 3 && child.data.trim());
        if (!text || !one.checkVisibility() || one.closest("script, svg")) continue;
        const behind = [];
        let dimmed = 1;
        for (let part = one; part; part = part.parentElement) {
            behind.unshift(getComputedStyle(part).backgroundColor);
            dimmed *= Number(getComputedStyle(part).opacity);
        }
        const back = brush(behind);
        const front = brush([...behind, getComputedStyle(one).color]);
        const shown = front.map((part, at) => part * dimmed + back[at] * (1 - dimmed));
        const [high, low] = [light(shown), light(back)].sort((a, b) => b - a);
        const contrast = (high + 0.05) / (low + 0.05);
        if (contrast < 4.5) found.push(`${contrast.toFixed(2)}: ${one.outerHTML.slice(0, 120)}`);
    }
    return found;
}"""


@pytest.mark.parametrize("width", [320, 390])
@pytest.mark.guard
def test_a_phone_shows_the_guard_the_verdict_and_the_end_of_the_log_on_its_first_screen(
    page: Page, opened: Open, tmp_path: Path, width: int
) -> None:
    data = import_guard_harness("report.crash_report").build_crash_report_data(tmp_path)
    log = f"opening /data/{'x' * 90}\n" * 50 + "panic: no such table"
    page.set_viewport_size({"width": width, "height": 844})
    opened({**data, "tasks": [{**data["tasks"][0], "log": log}] * 3})
    assert get_visible_text(page, "where") == "Guard sample · cluster main · us-east-1"
    shown = page.locator("#tasks pre:visible")
    box = shown.bounding_box()
    assert page.locator("#cause").bounding_box()["y"] < box["y"] < 844 - box["height"]
    until(lambda: shown.evaluate("log => log.scrollHeight - log.scrollTop - log.clientHeight < 2"))
    assert page.evaluate(FIND_OVERFLOWING_ELEMENTS) == []
    # The canary's lane ends with the failed task and its replacement.
    *_, failed, restored = page.locator("#lanes dd:has(.l-new) .task").all()
    assert failed.bounding_box()["y"] < restored.bounding_box()["y"], "the captions overlap"


def read_lane_labels(page: Page) -> dict[str, str]:
    """Return each node's timeline label, by node name. The marker and axis rows have no name."""
    names = filter(None, page.locator("#lanes dt").all_inner_texts())
    labels = [lane.get_attribute("aria-label") for lane in page.locator("#lanes svg").all()]
    return dict(zip(names, labels, strict=True))


@pytest.mark.guard
def test_every_node_lane_starts_as_old_when_services_are_updated_moments_apart(
    page: Page, tmp_path
) -> None:
    """Each node has its own service. After 120 seconds, only the canary has been replaced."""
    terminal = import_guard_harness("simulations.terminal").terminal
    with terminal("static", tmp_path) as cli:
        cli.somebody_deploys()
        cli.wait(120)
        cli.run(0, f"report -o {tmp_path}/page.html")
    page.goto((tmp_path / "page.html").as_uri())
    assert [*read_lane_labels(page)] == ["node-1", "node-2", "node-3"]
    assert page.locator("#lanes svg:has(.l-old)").count() == 3
    assert page.locator("#lanes svg:has(.l-new)").count() == 1


@pytest.mark.guard
def test_rolling_report_shows_steps_and_node_lanes_without_blue_green_terms(
    page: Page, tmp_path: Path
) -> None:
    """The deployment is rejected after the first node, and rolls back to ``sample:11``."""
    scenarios = import_guard_harness("simulations.command_scenarios")
    terminal = import_guard_harness("simulations.terminal").terminal
    with terminal("static", tmp_path) as cli:
        scenarios.deploy_and_reject_after_first_node(cli)
        cli.run(0, f"report -o {tmp_path}/page.html")
    page.goto((tmp_path / "page.html").as_uri())
    assert "release node-2" in get_visible_text(page, "path")
    assert "rolled back: the deployment was rejected" in get_visible_text(page, "path")
    assert get_visible_text(page, "nodes").count("sample:11, old") == 3
    rows = read_lane_labels(page)
    assert "leader" in rows["node-1"], rows
    assert "leader" in rows["node-2"], rows
    assert page.locator("#lanes .l-new").count()
    # Ignore the approval points' names, which both kinds of deployment share.
    shown = scenarios.APPROVALS.sub("", page.locator("body").inner_text())
    assert scenarios.BLUE_GREEN_TERMS.findall(shown) == []
