"""Stores the bootstrap record as the only item of a DynamoDB table."""

import json
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message
from quorumshift.domain.errors import Transient
from quorumshift.domain.reconciler.bootstrap import BootstrapRecord
from quorumshift.domain.serialization import from_json, to_json

_KEY = {"id": {"S": "bootstrap"}}


class BootstrapTable:
    """Implements ``ports.BootstrapStore``.

    Even a rejected request raises ``Transient``: a new role's permissions take seconds to apply,
    and an unreadable table must not prevent a running cluster from being reconciled.
    """

    def __init__(self, dynamodb: Any, table: str) -> None:
        self._dynamodb = dynamodb
        self._table = table

    def read(self) -> BootstrapRecord | None:
        """Read the record, with strong consistency."""
        try:
            response = self._dynamodb.get_item(TableName=self._table, Key=_KEY, ConsistentRead=True)
        except ClientError as error:
            raise self._build_error("read", error) from error
        if "Item" not in response:
            return None
        try:
            return from_json(BootstrapRecord, json.loads(response["Item"]["record"]["S"]))
        except (KeyError, ValueError) as error:
            raise Transient(
                f"the bootstrap record in DynamoDB table {self._table} is invalid ({error}). "
                "Delete the item while the cluster is healthy, and it will be recreated "
                "automatically"
            ) from None

    def write(self, record: BootstrapRecord) -> None:
        """Write the record if its ``version``, a write counter, is one more than the stored
        record's. A conflict isn't an error: the caller reads the record to learn which write
        won."""
        condition: dict[str, Any] = {"ConditionExpression": "attribute_not_exists(id)"}
        if record.version > 1:
            condition = {
                "ConditionExpression": "version = :before",
                "ExpressionAttributeValues": {":before": {"N": str(record.version - 1)}},
            }
        item = {"version": {"N": str(record.version)}, "record": {"S": json.dumps(to_json(record))}}
        try:
            self._dynamodb.put_item(TableName=self._table, Item=_KEY | item, **condition)
        except ClientError as error:
            if aws_error_code(error) != "ConditionalCheckFailedException":
                raise self._build_error("write", error) from error

    def _build_error(self, verb: str, error: ClientError) -> Transient:
        return Transient(
            f"cannot {verb} the bootstrap record in DynamoDB table {self._table} "
            f"({aws_error_code(error)}: {aws_error_message(error)}). If this persists, check that "
            "the table and the Lambda function's role match the deployment stack"
        )
