"""What the doctor says of secrets and of the database."""

from __future__ import annotations

from quorumshift.doctor.diagnose import Fact
from quorumshift.doctor.secrets import database, secrets
from tests.domain.doctor.pages import case, compare


def test_each_secret_must_exist() -> None:
    arn = "arn:aws:secretsmanager:us-east-1:123456789012:secret:login-AbCdEf"
    compare(
        secrets,
        {"none": case({"secrets": {}}), "by its ARN": case({"secrets": {arn: Fact(False)}})},
    )


def test_a_look_at_the_cluster_shows_that_the_database_answers() -> None:
    cases = {"no database": case({}, discovery={"kind": "ecs"})}
    compare(lambda expected, facts, _: database(expected, facts), cases)
