"""S3 addresses as restic reads them, and as providers show them."""

import pytest

from skep.model.restic.s3_addresses import lacks_bucket, may_have_bucket_in_server


@pytest.mark.parametrize(
    "url",
    [
        "s3:https://shop.s3.eu-central-1.amazonaws.com",
        "s3:https://shop.fsn1.your-objectstorage.com/",
        "s3:https://s3.example.org//shop",
        "s3:s3.example.org",
        "s3://shop",
        "s3://shop.example/x",
        "s3://shop/restic",
        "s3:shop/restic",
        "s3:",
    ],
)
def test_an_address_without_a_bucket_is_known(url: str) -> None:
    assert lacks_bucket(url)


@pytest.mark.parametrize(
    "url",
    [
        "s3:https://s3.example.org/shop",
        "s3:https://minio.s3.example.org/shop/x",
        "s3:http://minio/shop",
        "s3:http://[fd00::5]:9000/shop/",
        "s3:s3.amazonaws.com/shop",
        "s3://s3.amazonaws.com/shop",
        "s3://minio:9000/shop",
        "rest:http://backups",
        "/srv",
        "",
    ],
)
def test_an_address_that_may_work_is_accepted(url: str) -> None:
    assert not lacks_bucket(url)


def test_a_private_ca_may_sign_a_name_without_a_dot() -> None:
    assert not lacks_bucket("s3://minio/shop", has_own_ca=True)


@pytest.mark.parametrize(
    ("server", "expected"),
    [("shop.s3.fr-par.scw.cloud", True), ("s3.fr-par.scw.cloud", False), ("minio:9000", False), ("10.0.0.5:90", False)],
)
def test_only_some_servers_have_room_for_a_bucket(server: str, expected: bool) -> None:
    assert may_have_bucket_in_server(f"s3:https://{server}/restic") is expected
