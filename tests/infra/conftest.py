"""Provides synthesized cloud assemblies, and templates that merge all of a service's stacks.

Tests use ``template`` for the resources that every service has.
"""

from pathlib import Path

import pytest

from tests.infra.template import Template, merge_stacks
from tests.synthesized import (
    ADOPT,
    ADOPTS_EVERYTHING,
    BY_ECS,
    ETCD,
    SLACK_SECRET,
    SNAKETRON,
    synthesized,
    with_database,
)


@pytest.fixture(scope="session")
def cloud_assembly() -> Path:
    """The CDK output folder for ``sample``, an etcd service that CodeDeploy deploys."""
    return synthesized(ETCD)


@pytest.fixture(scope="session")
def template(cloud_assembly: Path) -> Template:
    """The sample service's stacks, merged into one template."""
    return Template(merge_stacks(cloud_assembly))


@pytest.fixture(scope="session")
def by_ecs() -> Template:
    """The sample service with the ``ecs`` engine."""
    return Template(merge_stacks(synthesized(ETCD, BY_ECS)))


@pytest.fixture(scope="session")
def snaketron_assembly() -> Path:
    """The CDK output folder for SnakeTron, a production service with a database and Slack."""
    return synthesized(SNAKETRON, with_database(**SLACK_SECRET))


@pytest.fixture(scope="session")
def snaketron(snaketron_assembly: Path) -> Template:
    return Template(merge_stacks(snaketron_assembly))


@pytest.fixture(scope="session")
def adopting_assembly() -> Path:
    """The CDK output folder for ``examples/adopt``, on Fargate Spot with three on-demand tasks."""
    return synthesized(ADOPT)


@pytest.fixture(scope="session")
def adopting(adopting_assembly: Path) -> Template:
    return Template(merge_stacks(adopting_assembly))


@pytest.fixture(scope="session")
def with_everything() -> Path:
    """The CDK output folder for the sample service, adopting every resource that can be adopted."""
    return synthesized(ETCD, ADOPTS_EVERYTHING)
