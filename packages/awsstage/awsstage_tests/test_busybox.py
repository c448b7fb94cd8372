"""Tests the simulated BusyBox's check of a port, on which a probe's revision depends."""

import socket

from awsstage.ecr import busybox

UNKNOWN_COMMAND = 127


def test_a_command_after_nc_runs_only_while_the_port_is_open(monkeypatch):
    monkeypatch.setattr(busybox, "die_with_parent", lambda: None)
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        script = f"nc -z -w 5 127.0.0.1 {server.getsockname()[1]} && exec missing"
        assert busybox.main(["sh", "-c", script]) == 1
        server.listen()
        assert busybox.main(["sh", "-c", script]) == UNKNOWN_COMMAND
