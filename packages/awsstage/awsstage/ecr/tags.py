"""Keeps an ECR image, untagged, when its last tag moves to another image. moto 5.2 deletes it."""

from typing import Any

from awsstage.core.patching import patch_moto


class TagsEngine:
    """Restores the images that moto's PutImage deletes."""

    def install(self) -> None:
        """Patch PutImage."""
        from moto.ecr.models import ECRBackend

        def put_image(backend: Any, repository_name: str, *args: Any, **kwargs: Any) -> Any:
            repository = backend.repositories.get(repository_name)
            old_images = list(repository.images) if repository else []
            image = original(backend, repository_name, *args, **kwargs)
            for untagged in (old for old in old_images if old not in repository.images):
                untagged.image_tag, untagged.image_tags = None, []
                repository.images.append(untagged)
            return image

        parameters = "self repository_name image_manifest image_tag image_manifest_mediatype digest"
        original = patch_moto(ECRBackend, "put_image", put_image, parameters)

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, because this engine has no background work."""
