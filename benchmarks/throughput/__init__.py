"""Compares the throughput and CPU time of the Go and Rust examples with other Raft servers."""
