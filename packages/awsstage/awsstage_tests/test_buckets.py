"""Tests the behaviour that the simulator adds to moto's S3."""


def test_a_bucket_has_the_tags_that_it_was_created_with(world):
    s3, tags = world.client("s3"), [{"Key": "Environment", "Value": "production"}]
    s3.create_bucket(Bucket="tagged-at-once", CreateBucketConfiguration={"Tags": tags})
    assert s3.get_bucket_tagging(Bucket="tagged-at-once")["TagSet"] == tags
