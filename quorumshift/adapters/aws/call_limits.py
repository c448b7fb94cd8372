"""Limits how long a Lambda function waits for AWS, so that it has time left to report an error."""

from dataclasses import dataclass

from botocore.config import Config

_MAX_BACKOFF_SECONDS = 20.0
_MAX_RETRY_AFTER_SECONDS = 5.0
"""The most that an answer may add to a pause (header ``x-amz-retry-after``)."""
_ADDRESSES_PER_ENDPOINT = 3
"""An endpoint has one address in each zone. If there is no connection, all are tried one by one."""


@dataclass(frozen=True, slots=True)
class CallLimits:
    """The time limits for one AWS call.

    ``connect``: seconds to connect.
    ``read``: seconds to wait for each part of the response.
    ``tries``: the maximum number of attempts, including the first.
    ``longest``: seconds for the whole call.

    ``longest`` is enforced by not starting a retry that might end too late (:meth:`allows`). The
    timeouts don't cover slow DNS, or a response that arrives byte by byte. Abandoning the call in a
    thread would cover those too, but the request could then still reach AWS minutes later.
    """

    connect: float
    read: float
    tries: int
    longest: float

    def allows(self, attempts: int, waited: float) -> bool:
        """Whether there is time for another try, ``waited`` seconds after the first one began."""
        return waited + max_backoff_seconds(attempts) + self._max_attempt_seconds <= self.longest

    @property
    def _max_attempt_seconds(self) -> float:
        return (_ADDRESSES_PER_ENDPOINT + 1) * self.connect + self.read

    def config(self) -> Config:
        """Return these limits as a botocore configuration."""
        return Config(
            retries={"mode": "standard", "total_max_attempts": self.tries},
            connect_timeout=self.connect,
            read_timeout=self.read,
        )


def max_backoff_seconds(attempts: int) -> float:
    """The longest pause after this many tries. botocore's standard mode pauses at most 1, 2, 4 …
    seconds and never more than 20, plus up to 5 seconds if the answer asks for it
    (``botocore.retries.standard.ExponentialBackoff``)."""
    return min(2.0 ** (attempts - 1), _MAX_BACKOFF_SECONDS) + _MAX_RETRY_AFTER_SECONDS


FUNCTION_LIMITS = CallLimits(connect=2, read=8, tries=3, longest=40)
"""The limits for calls from Lambda functions. A function may run for at least 50 s
(``function_specs.py``). The rest is for its other work, and to report the error to the workflow,
which tries again."""


def build_no_retry_limits(read: int) -> CallLimits:
    """Return limits for a call that waits ``read`` seconds for its answer, and is not repeated."""
    return CallLimits(connect=FUNCTION_LIMITS.connect, read=read, tries=1, longest=read)
