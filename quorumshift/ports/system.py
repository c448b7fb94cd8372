"""The clock, stored values, and notifications to the operator."""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple, Protocol

if TYPE_CHECKING:
    from quorumshift.domain.messages.notice import Notification
    from quorumshift.ports.deployments import Evidence


class Notifier(Protocol):
    """Notifies the operator."""

    def notify(self, notification: Notification) -> None:
        """Send one message. The subject is cut to one line of 99 characters."""


class Topic(Protocol):
    """A notifier whose subscribers can filter."""

    def publish(self, subject: str, message: str, attributes: Mapping[str, str]) -> None:
        """Send one message with these attributes."""


class SentMessages(Protocol):
    """Remembers which notifications were sent. ``cause`` is a deduplication key of letters, digits
    and ``-``."""

    def was_sent(self, cause: str) -> bool:
        """Whether somebody has claimed this cause."""

    def claim(self, cause: str) -> bool:
        """Record the notification as sent, and return ``False`` if it already was. Exactly one of
        several concurrent callers gets ``True``."""


class Journal[T](Protocol):
    """Stores values in the order in which they are written."""

    def write(self, value: T) -> None:
        """Append a value. It may be unreadable for a moment."""

    def wait_until_readable(self) -> None:
        """Wait until the last value can usually be read."""

    def newest_first(self, since: float = 0.0) -> Iterator[T]:
        """All values. Those written before ``since`` (epoch seconds) may be left out."""


class Storage(Protocol):
    """Stores the information about a service that AWS doesn't track."""

    @property
    def evidence(self) -> Evidence:
        """The results of checks, and approvals."""

    @property
    def sent(self) -> SentMessages:
        """The notifications that must not be repeated."""

    def journal[T](self, kind: type[T], name: str, *, most: int) -> Journal[T]:
        """Open the named journal of ``kind`` values. It may keep only the newest ``most`` of
        them."""


class Item(NamedTuple):
    """A stored value. ``serial`` counts its writes, and is 0 if the key doesn't exist."""

    text: str = ""
    serial: int = 0


class Table(Protocol):
    """A key-value store with conditional writes. Both methods can raise ``Transient``."""

    def get(self, key: str) -> Item:
        """Read an item. It shows every write that has returned."""

    def put(self, key: str, text: str, *, over: int | None) -> bool:
        """Write an item if its serial is still ``over``, or unconditionally if ``over`` is
        ``None``. Return whether it was written."""


class Clock(Protocol):
    """The current time, passed in so that tests can control it."""

    def now(self) -> float:
        """Epoch seconds."""

    def sleep(self, seconds: float) -> None:
        """Wait."""
