"""Tests the Go and Rust packages from outside, as consensus libraries: through their ports, with
crashes, network partitions and limits. Every test runs against both languages.

The servers in ``go`` and ``rust`` have the same API and snapshot format, and also build with the
packages of 0.12.0:

================================ ===================================================================
``PUT /kv/KEY``, ``GET /kv/KEY`` Write and read ``{"value": "TEXT"}``.
``/add/KEY``                     Increments a counter, with any method. With ``?panic``, the
                                 handler then panics.
``GET /all``                     Returns every short value.
``POST /poison/panic``,          Increments ``poison``, and then panics or exits inside the state
``POST /poison/exit``            machine.
``GET /session``                 Stands for a WebSocket. Each line is a key, which it reads.
``POST /private``                Returns 401 without reading the body.
``POST /test.Echo/Stream``       Echoes a gRPC stream, and puts the node's address in a trailer.
================================ ===================================================================

The Go server also keeps each key's last log index, and ignores a command that isn't above it. The
Rust package doesn't expose the index. ``cluster.Trait`` lists what a test can change on one node.
"""
