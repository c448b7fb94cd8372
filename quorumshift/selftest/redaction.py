"""Takes out of a result what identifies an account or a person. AWS's errors are full of that."""

from __future__ import annotations

import re
from dataclasses import replace

from quorumshift.probe.questions import LeftoverResource
from quorumshift.selftest.names import PATTERN
from quorumshift.selftest.result import DiagnosticLog, SelftestResult

_PRIVATE = {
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


def redacted(result: SelftestResult, own_image: str) -> SelftestResult:
    """Return the result for the public. ``own_image``: that of ``--image``, or empty."""
    repository = re.sub(r"(:[\w.-]+)?(@.*)?$", "", own_image)
    registry, _, name = repository.partition("/")

    def clean(text: str) -> str:
        for word in filter(None, (own_image, repository, registry, name)):
            text = re.sub(rf"(?<![\w<-]){re.escape(word)}(?![\w-])", "<image>", text)
        for pattern, placeholder in _PRIVATE.items():
            text = re.sub(pattern, placeholder, text)
        return text

    def clean_log(log: DiagnosticLog) -> DiagnosticLog:
        entries = tuple(replace(entry, text=clean(entry.text)) for entry in log.entries)
        return DiagnosticLog(log.source, entries, clean(log.error))

    return replace(
        result,
        steps=tuple(replace(step, observed=clean(step.observed)) for step in result.steps),
        error=clean(result.error),
        left=tuple(
            LeftoverResource(left.what, clean(left.why), clean(left.command))
            for left in result.left
        ),
        causes=tuple(replace(cause, evidence=clean(cause.evidence)) for cause in result.causes),
        diagnostics=tuple(map(clean_log, result.diagnostics)),
    )
