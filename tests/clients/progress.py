"""Provides the simulation speed and the progress output for the OpenTofu scenarios."""

from quorumshift_rehearsal.views.lines import line

SPEED = 20


def show(event):
    if text := line(event):
        print(f"{event.at:6.1f} {text}", flush=True)
