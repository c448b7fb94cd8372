"""What the doctor looks for, of all that is adopted."""

from __future__ import annotations

from quorumshift.config.tables.adopt import Adopt


def test_all_that_is_given_is_looked_for_but_the_dns_name_and_secrets() -> None:
    adopt = Adopt(vpc="vpc-1", cluster=True, load_balancer_dns_name="a.example", secrets={"A": "a"})
    assert adopt.looked_for == ("vpc", "cluster")
