"""ECR: an image whose last tag is pushed to another image stays, untagged.

moto 5.2 deletes it."""

from __future__ import annotations

from typing import Any

from awsstage.core.patching import replace


class TagsEngine:
    """Keeps such an image."""

    def install(self) -> None:
        """Patch PutImage."""
        from moto.ecr.models import ECRBackend

        def put_image(backend: Any, repository_name: str, *more: Any, **named: Any) -> Any:
            repository = backend.repositories.get(repository_name)
            before = list(repository.images) if repository else []
            image = original(backend, repository_name, *more, **named)
            for untagged in (one for one in before if one not in repository.images):
                untagged.image_tag, untagged.image_tags = None, []
                repository.images.append(untagged)
            return image

        parameters = "self repository_name image_manifest image_tag image_manifest_mediatype digest"
        original = replace(ECRBackend, "put_image", put_image, parameters)

    def start(self) -> None:
        """Nothing of its own runs."""

    def stop(self) -> None:
        """Nothing of its own runs."""
