"""The listeners speak HTTPS unless the file asks for HTTP."""

from __future__ import annotations

from typing import Any

import pytest

from quorumshift.config import load
from tests.config.files import SMALLEST, refusal

CERTIFICATE = "arn:aws:acm:eu-west-1:123456789012:certificate/5f0c6e52-93f5-4f0e-9d55-3c1c8f0b7a21"


SECURED = f'certificate = "{CERTIFICATE}"\nhost = "play.example.com"\n'


@pytest.mark.parametrize(
    ("text", "line", "says"),
    [
        ("", 3, ["load_balancer.certificate is missing", "AWS Certificate", "plain_http = true"]),
        ('host = "play.example.com"\n', 3, ["load_balancer.certificate is missing"]),
        ('certificate = "mine"\n', 4, ["the ARN of a certificate in AWS Certificate Manager"]),
        (
            f'certificate = "{CERTIFICATE}"\n',
            3,
            ["load_balancer.host is missing", "users connect to"],
        ),
        (f"{SECURED}plain_http = true\n", 4, ["plain_http = true", "remove one of the two keys"]),
        (f"{SECURED}listener_port = 80\n", 6, ["must not be 80", "443"]),
        (f"{SECURED}test_listener_port = 80\n", 6, ["must not be 80"]),
        ('plain_http = true\nhost = "*.example.com"\n', 5, ["a host name", "play.example.com"]),
        ('plain_http = true\nhost = "https://play.example.com"\n', 5, ["small letters"]),
        ('plain_http = true\nhost = "10.0.0.1"\n', 5, ["a host name"]),
    ],
)
def test_what_users_say_is_secret_unless_the_file_asks_for_plain_http(
    write: Any, text: str, line: int, says: list[str]
) -> None:
    path = write(f"{SMALLEST}[load_balancer]\n{text}")
    message = refusal(path, {"format": 3})
    assert message.startswith(f"{path}:{line}: ")
    for words in says:
        assert words in message


def test_a_certificate_or_plain_http_is_enough(write: Any) -> None:
    secured = load(write(f"{SMALLEST}[load_balancer]\n{SECURED}")).load_balancer
    assert (secured.scheme, secured.certificate) == ("https", CERTIFICATE)
    plain = f"{SMALLEST}[load_balancer]\nplain_http = true\nlistener_port = 80\n"
    assert load(write(plain)).load_balancer.scheme == "http"
