"""Redacts details that identify an account or a person, which AWS's errors often contain."""

import re
from dataclasses import replace

from quorumshift.probe.questions import LeftoverResource
from quorumshift.selftest.names import PATTERN
from quorumshift.selftest.result import DiagnosticLog, SelftestResult

_PLACEHOLDERS_BY_PATTERN = {
    r"(?<=failure message: )\S+": "<encoded>",
    # The test's own names show which role was denied, and identify nobody.
    rf"arn:aws[\w-]*:[^\s\"'`)]*?({PATTERN.pattern}[\w-]*)[^\s\"'`)]*": r"<arn of \1>",
    r"arn:aws[\w-]*:[^\s\"'`)]+": "<arn>",
    r"\b[a-z]+://[^\s\"'`]+": "<url>",
    r"[\w.+-]+@[\w-]+\.[\w.-]+": "<email>",
    r"(?<!\d)\d{12}(?!\d)": "<account>",
    r"\b(?:AKIA|ASIA|AROA|AIDA)[A-Z0-9]{12,}": "<key>",
    r"\b(?:vpc|vpce|subnet|sg|sgr|eni|rtb|nat|igw|acl)-[0-9a-f]{8,}": "<id>",
    r"\b\d{1,3}(?:\.\d{1,3}){3}\b": "<address>",
    r"\bip(?:-\d{1,3}){4}\b": "<address>",
    r"\b[0-9a-f]{4}(?::[0-9a-f]{0,4}){3,7}": "<address>",
    r"(?<=--profile )(?:'[^']*'|[^\s`]+)": "<profile>",
    r"(?:/home/|/Users/|\\Users\\)\S+": "<path>",
}


def redact_result(result: SelftestResult, custom_image: str) -> SelftestResult:
    """Return a copy of the result for a public issue, with placeholders for private details.

    ``custom_image`` is the value of ``--image``, or empty. Its registry and name are redacted too.
    """
    repository = re.sub(r"(:[\w.-]+)?(@.*)?$", "", custom_image)  # drop the tag and digest
    registry, _, name = repository.partition("/")

    def redact(text: str) -> str:
        for word in filter(None, (custom_image, repository, registry, name)):
            text = re.sub(rf"(?<![\w<-]){re.escape(word)}(?![\w-])", "<image>", text)
        for pattern, placeholder in _PLACEHOLDERS_BY_PATTERN.items():
            text = re.sub(pattern, placeholder, text)
        return text

    def redact_log(log: DiagnosticLog) -> DiagnosticLog:
        entries = tuple(replace(entry, text=redact(entry.text)) for entry in log.entries)
        return DiagnosticLog(log.source, entries, redact(log.error))

    return replace(
        result,
        steps=tuple(replace(step, observed=redact(step.observed)) for step in result.steps),
        error=redact(result.error),
        left=tuple(
            LeftoverResource(leftover.what, redact(leftover.why), redact(leftover.command))
            for leftover in result.left
        ),
        causes=tuple(replace(cause, evidence=redact(cause.evidence)) for cause in result.causes),
        diagnostics=tuple(map(redact_log, result.diagnostics)),
    )
