"""Tests the preview text that shows what a deployment would do.

``PREVIEW`` (sample_results.py) changes the image of ``app:3``, shifts 10% of the traffic each
minute, and keeps blue for 5 minutes. It also supplies the text of the ``votes`` row. ``Change``
takes a setting, its old value and its new value.
"""

from dataclasses import replace

from quorumshift.domain.deployment.progress import (
    build_all_at_once_steps,
    build_canary_steps,
)
from quorumshift.domain.request.preview import Change
from quorumshift.report.render.preview import format_preview_page
from tests.report.sample_results import PREVIEW


def test_preview_lists_revisions_changes_traffic_shift_and_handover() -> None:
    assert format_preview_page(PREVIEW).splitlines() == [
        "from       app:3",
        "to         a new revision",
        "changes    app.image: app@sha256:1 → app@sha256:2",
        "traffic    green 10% immediately, 10% more every 1 min, 100% after 9 min",
        "           (CodeDeployDefault.ECSLinear10PercentEvery1Minutes)",
        "blue       stops 5 min after the last step",
        "votes      green votes, in 14 steps; tolerance never below 1; leadership moves once",
    ]


def test_refusals_are_printed_last() -> None:
    page = format_preview_page(replace(PREVIEW, notes=("look",), refusals=("d-1 is under way",)))
    assert page.splitlines()[-2:] == ["note       look", "REFUSED    d-1 is under way"]


def test_preview_describes_changed_added_and_removed_settings_and_a_canary_shift() -> None:
    some = (
        Change("app.environment.A", "…", "…"),
        Change("app.environment.B", None, "…"),
        Change("app.cpu", "1", None),
    )
    page = format_preview_page(replace(PREVIEW, changes=some, steps=build_canary_steps(10, 5)))
    assert "changes    app.environment.A: changed" in page
    assert "           app.environment.B: added (…)" in page
    assert "           app.cpu: removed (1)" in page
    assert "green 10% immediately, 100% after 5 min" in page


def test_preview_distinguishes_a_redeployment_from_an_image_that_is_not_built_yet() -> None:
    assert "the same revision is deployed again" in format_preview_page(
        replace(PREVIEW, changes=())
    )
    assert "which has not been built yet" in format_preview_page(replace(PREVIEW, changes=None))


def test_preview_describes_an_all_at_once_traffic_shift() -> None:
    assert "traffic    all to green at once (" in format_preview_page(
        replace(PREVIEW, steps=build_all_at_once_steps())
    )


def test_irreversible_warning_precedes_the_notes() -> None:
    page = format_preview_page(replace(PREVIEW, irreversible=True, notes=("look",)))
    # The warning takes two lines, and the note is the last.
    assert page.splitlines()[-3].startswith("CAUTION    this deployment is irreversible")


def test_traffic_approval_precedes_the_traffic_row_and_handover_approval_follows() -> None:
    page = format_preview_page(replace(PREVIEW, approve=("before-traffic", "before-handover")))
    assert page.index("traffic ") < page.index("within 15 minutes, before the votes move")
    assert page.index("approval   run `quorumshift approve`") < page.index("traffic ")
    assert "approval" not in format_preview_page(PREVIEW)
