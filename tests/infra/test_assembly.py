"""Tests what the CDK CLI would print and upload when it deploys a cloud assembly."""

import pytest

from tests.infra.template import list_warnings
from tests.synthesized import list_assemblies


def test_templates_are_not_indented(cloud_assembly):
    templates = cloud_assembly.glob("*.template.json")
    assert [len(file.read_text().splitlines()) for file in templates] == [1, 1, 1]  # three stacks


@pytest.mark.extended
def test_no_configuration_causes_a_warning():
    assert [warning for folder in list_assemblies() for warning in list_warnings(folder)] == []
