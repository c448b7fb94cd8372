"""Typed forms of ECS's services and task definitions, which ``adapters/aws/ecs/reader.py`` returns.

They have only the fields that we read, with ECS's defaults filled in. Each also keeps the original
JSON as ``described``. Anything that is sent back to ECS must be built from that JSON, so that no
field is lost.
"""
