"""Adds tags to scalable targets, which moto doesn't support.

The tags are stored on moto's target, so they're deleted with it. As AWS documents, a target is
identified by its ARN, an unknown ARN is rejected, and a target has at most fifty tags (Application
Auto Scaling API reference, TagResource).
"""

import json
from typing import Any

MAX_TAGS = 50
_TAGS_ATTRIBUTE = "_stage_tags"


class ScalingTagsEngine:
    """Adds TagResource, UntagResource and ListTagsForResource to Application Auto Scaling."""

    def install(self) -> None:
        """Add the three operations to moto's request handler."""
        from moto.applicationautoscaling.responses import ApplicationAutoScalingResponse as Response
        from moto.core.exceptions import JsonRESTError

        def tags(self: Any) -> dict[str, str]:
            arn = self._get_param("ResourceARN")
            for targets in self.applicationautoscaling_backend.targets.values():
                for target in targets.values():
                    if target.arn == arn:
                        stored_tags: dict[str, str] = vars(target).setdefault(_TAGS_ATTRIBUTE, {})
                        return stored_tags
            raise JsonRESTError("ResourceNotFoundException", f"No scalable target has {arn}.")

        def tag_resource(self: Any) -> str:
            stored_tags, new_tags = tags(self), self._get_param("Tags") or {}
            if len(stored_tags | new_tags) > MAX_TAGS:
                raise JsonRESTError("TooManyTagsException", f"At most {MAX_TAGS} tags.")
            stored_tags.update(new_tags)
            return json.dumps({})

        def untag_resource(self: Any) -> str:
            stored_tags = tags(self)
            for key in self._get_param("TagKeys") or []:
                stored_tags.pop(key, None)
            return json.dumps({})

        def list_tags_for_resource(self: Any) -> str:
            return json.dumps({"Tags": tags(self)})

        for operation in (tag_resource, untag_resource, list_tags_for_resource):
            setattr(Response, operation.__name__, operation)

    def start(self) -> None:
        """Do nothing: this engine has no thread to start."""

    def stop(self) -> None:
        """Do nothing: this engine has no thread to stop."""
