"""A separate process that simulates an Application Load Balancer on a loopback address.

It follows AWS's documented behaviour: per-request weights, round robin among healthy targets,
sticky cookies, fail-open, draining, and the status codes 502, 503 and 504. Each module notes where
AWS's behaviour is undocumented, or where the simulation is more lenient.
"""
