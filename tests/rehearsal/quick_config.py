"""Faster sample configurations: traffic shifts all at once, and blue stops a minute later.

Full rehearsals use them unless they test the ten-step traffic shift.
"""

from pathlib import Path

from quorumshift_rehearsal.samples import Sample

QUICKER = {
    'config = "CodeDeployDefault.ECSLinear10PercentEvery1Minutes"': (
        'config = "CodeDeployDefault.ECSAllAtOnce"'
    ),
    "termination_wait_minutes = 5": "termination_wait_minutes = 1",
}


def relax_alarms(text: str) -> str:
    """Return the configuration text with alarm thresholds that a busy machine can't reach.

    Any process may stall for two seconds, which is two minutes in the simulated AWS.
    """
    before, _, alarms = text.partition("\n[alarms]\n")
    rest = alarms[alarms.find("\n[") :] if "\n[" in alarms else ""
    calmer = "response_time_seconds = 60\nfailed_percent = 100\nunhealthy_hosts = 8"
    return f"{before}\n[alarms]\n{calmer}\n{rest}"


def write_quick_config(sample: Sample, folder: Path, changed: dict[str, str] | None = None) -> Path:
    """Write the sample's faster configuration to ``folder``. ``changed`` has extra text
    replacements."""
    text = sample.configuration.read_text(encoding="utf-8")
    for before, after in (QUICKER | (changed or {})).items():
        assert before in text, before
        text = text.replace(before, after, 1)
    file = folder / f"{'quick' if changed is None else 'other'}.toml"
    file.write_text(relax_alarms(text), encoding="utf-8")
    return file
