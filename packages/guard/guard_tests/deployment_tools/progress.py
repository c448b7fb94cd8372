"""Provides the simulation speed and the progress output for the OpenTofu scenarios."""

from quorumshift_rehearsal.views.lines import format_event_line

SPEED = 20


def print_event(event):
    if text := format_event_line(event):
        print(f"{event.at:6.1f} {text}", flush=True)
