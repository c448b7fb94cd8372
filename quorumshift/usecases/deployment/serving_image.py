"""Decides whether a deployment keeps the serving image, and so may skip its pre-deploy steps."""

from quorumshift.domain.request.images import digest_of
from quorumshift.ports.tasks import ImageResolver

SKIP_REFUSAL = (
    "--skip-pre-deploy (skipPreDeploy) is allowed only if the image is unchanged, but this "
    "deployment's image isn't known to match the one that is serving. Remove the option, or pass "
    "the serving image with --image (`quorumshift status` shows it)"
)


def is_serving_image(
    images: ImageResolver, image: str, serving_image: str, serving_digest: str
) -> bool:
    """Return whether ``image`` is known to be what the serving tasks run.

    ``serving_image`` is the reference in their revision. If that's a tag, ``serving_digest`` is the
    digest that ECS reports for them, or empty if it's unknown.
    """
    digest = serving_digest or digest_of(serving_image)
    if not digest:
        return image == serving_image and not images.has_mutable_tag(image)
    return digest_of(image) == digest or (
        images.can_look_up(image) and images.matches_digest(image, digest)
    )
