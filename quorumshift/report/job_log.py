"""The log of a GitHub job: one group for each chapter, and annotations."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime
from typing import TextIO

from quorumshift.domain.messages.chronicle import News
from quorumshift.domain.shown import job_data, job_line, page
from quorumshift.report.chronicle import line, worth_a_line


class JobLog:
    """Writes news in groups."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._chapter = ""

    def show(self, told: Iterable[News], chapter: str) -> None:
        """Write the news that people want to read. Then open the group of ``chapter``, the current
        one."""
        for news in worth_a_line(told):
            self._open(news.chapter)
            at = datetime.fromtimestamp(news.at, UTC)
            self._write(f"{at:%H:%M:%S}  {job_line(line(news))}")
        self._open(chapter)

    def say(self, text: str) -> None:
        """Write one line outside any group."""
        self.close()
        self._write(job_line(text))

    def error(self, title: str, text: str) -> None:
        """Annotate the run with an error."""
        self.close()
        self._write(f"::error title={job_data(title, ':,')}::{job_data(text)}")

    def warning(self, title: str, text: str) -> None:
        """Annotate the run with a warning."""
        self.close()
        self._write(f"::warning title={job_data(title, ':,')}::{job_data(text)}")

    def notice(self, title: str, text: str) -> None:
        """Annotate the run with a notice."""
        self.close()
        self._write(f"::notice title={job_data(title, ':,')}::{job_data(text)}")

    def close(self) -> None:
        """End the open group."""
        if self._chapter:
            self._write("::endgroup::")
        self._chapter = ""

    def _open(self, chapter: str) -> None:
        if chapter == self._chapter:
            return
        self.close()
        if chapter:
            self._write(f"::group::{job_data(chapter)}")
        self._chapter = chapter

    def _write(self, text: str) -> None:
        print(page(text), file=self._stream, flush=True)
