"""Tests that the simulator's speedups for moto don't change moto's results."""

import base64
import hashlib
import inspect
import json
from collections import OrderedDict
from datetime import date
from pathlib import Path
from typing import Any

import pytest
from botocore import xform_name
from botocore.loaders import Loader
from botocore.utils import ArgumentGenerator

from awsstage.core.quick import import_moto
from awsstage.core.speedups import fast_deepcopy, install_moto_speedups
from awsstage.core.world import World
from awsstage.lambdas.code import build_zip_package
from awsstage.testing.resources import make_role


def vary_keys(value: Any) -> Any:
    """Of every three keys, keep the first, convert the second to snake case, and drop the third."""
    if isinstance(value, list):
        return [vary_keys(item) for item in value]
    if not isinstance(value, dict):
        return value
    keys = list(value)
    names = {key: key for key in keys[::3]} | {key: xform_name(key) for key in keys[1::3]}
    return {name: vary_keys(value[key]) for key, name in names.items()}


@pytest.mark.parametrize("name", ["DescribeServices", "DescribeTasks"])
def test_the_fast_serializer_produces_the_same_response_as_moto(name: str) -> None:
    import_moto()
    install_moto_speedups()
    from moto.core.serialize import JSONSerializer, XFormedAttributePicker
    from moto.core.utils import get_service_model

    class Slow(JSONSerializer):
        get_value = inspect.unwrap(JSONSerializer.get_value)

    operation: Any = get_service_model("ecs").operation_model(name)
    whole = ArgumentGenerator(use_member_names=True).generate_skeleton(operation.output_shape)
    picker = XFormedAttributePicker(response_transformers={"Failure.reason": str.upper})
    ours, motos = (
        kind(operation, value_picker=picker).serialize(vary_keys(whole))["body"]
        for kind in (JSONSerializer, Slow)
    )
    assert Slow.get_value is not JSONSerializer.get_value
    assert ours == motos
    # The skeleton uses each field's name as its value, and vary_keys dropped the third field.
    assert json.loads(ours)["failures"] == [{"arn": "arn", "reason": "REASON"}]


def test_parsing_a_state_machine_again_reuses_the_tree_but_builds_a_new_program() -> None:
    import_moto()
    install_moto_speedups()
    from moto.stepfunctions.parser.asl.parse import asl_parser

    parse = asl_parser.AmazonStateLanguageParser.parse
    definition = json.dumps({"StartAt": "End", "States": {"End": {"Type": "Succeed"}}})
    (first, tree), (second, again) = parse(definition), parse(definition)
    assert tree is again
    assert first is not second
    with pytest.raises(asl_parser.ASLParserException):
        parse(definition.replace("Succeed", "Succeeds"))


def test_a_function_gets_the_zip_that_was_uploaded_last(world: World) -> None:
    s3, lambdas, role = world.client("s3"), world.client("lambda"), make_role(world, "*")
    s3.create_bucket(Bucket="shared-zip")
    for number in range(2):
        package = build_zip_package({"function.py": f"VERSION = {number}"})
        s3.put_object(Bucket="shared-zip", Key="code.zip", Body=package)
        function = lambdas.create_function(
            FunctionName=f"shared-zip-{number}",
            Role=role,
            Runtime="python3.14",
            Handler="function.handler",
            Code={"S3Bucket": "shared-zip", "S3Key": "code.zip"},
        )
        assert base64.b64decode(function["CodeSha256"]) == hashlib.sha256(package).digest()


def test_loaders_with_different_search_paths_list_different_services(tmp_path: Path) -> None:
    import_moto()
    (tmp_path / "own" / "2027-01-01").mkdir(parents=True)
    (tmp_path / "own" / "2027-01-01" / "service-2.json").write_text("{}")
    standard = Loader().list_available_services("service-2")
    extended = Loader([str(tmp_path)]).list_available_services("service-2")
    assert set(extended) - set(standard) == {"own"}


@pytest.mark.parametrize("item", [1.5, True, None, "a", date(2026, 1, 1), OrderedDict(a=1)])
def test_fast_deepcopy_preserves_types_and_copies_nested_lists(item: Any) -> None:
    value = {"items": [item]}
    copy = fast_deepcopy(value)
    assert repr(copy) == repr(value)
    assert copy["items"] is not value["items"]
