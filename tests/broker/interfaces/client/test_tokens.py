"""Tokens are shared, renewed in time, and not requested in a storm."""

import asyncio
import threading

import pytest

from quorate_broker.core.security.sasl import AuthenticationFailed
from quorate_broker.interfaces.client.tokens import Token, Tokens, unavailable
from quorate_broker.shared.errors import KafkaError


class Scene:
    """A provider of tokens that last 100 s, and a broker."""

    def __init__(self, wait_s=120):
        self.now_s, self.requests, self.is_down, self.revoked = 0, 0, False, set()
        self.answering = threading.Lock()
        self.tokens = Tokens(self.fetch, wait_s, lambda: self.now_s)

    def fetch(self):
        with self.answering:
            self.requests += 1
        if self.is_down:
            raise unavailable("down")
        return Token(f"token-{self.requests}", 100)

    async def sign_in(self, credential):
        if credential.token in self.revoked:
            raise AuthenticationFailed(f"{credential.token} is revoked")
        return credential.token

    def at(self, now_s):
        self.now_s = now_s
        return asyncio.run(self.tokens.use(self.sign_in))

    def settle(self):
        if self.tokens._request:
            self.tokens._request.result()


def test_connections_share_one_request():
    scene = Scene()

    async def connect_all():
        return await asyncio.gather(*(scene.tokens.use(scene.sign_in) for _ in range(9)))

    assert {*asyncio.run(connect_all()), scene.at(49)} == {"token-1"}
    assert scene.requests == 1


def test_a_renewal_delays_no_connection():
    scene = Scene()
    scene.at(0)
    with scene.answering:
        assert scene.at(50) == scene.at(60) == "token-1"
    scene.settle()
    assert [scene.at(61), scene.at(10_000)] == ["token-2", "token-3"]


def test_an_outage_matters_only_once_the_token_has_expired():
    scene = Scene()
    scene.at(0)
    scene.is_down = True
    assert scene.at(80) == "token-1"
    scene.settle()
    for now_s in range(100, 200):
        with pytest.raises(KafkaError, match="down"):
            scene.at(now_s)
    assert scene.requests == 10
    scene.is_down = False
    assert scene.at(230) == "token-11"


def test_a_late_token_serves_the_next_connection():
    scene = Scene(wait_s=0.001)
    with scene.answering, pytest.raises(KafkaError, match="has sent no token"):
        scene.at(0)
    scene.settle()
    assert scene.at(9) == "token-1"


def test_a_revoked_token_is_replaced_once_and_never_shown():
    scene = Scene()
    scene.revoked = {scene.at(0)}
    assert scene.at(1) == "token-2"
    scene.revoked = {"token-2", "token-3"}
    for _ in range(3):
        with pytest.raises(AuthenticationFailed, match=r"^\(the token\) is revoked"):
            scene.at(2)
    assert scene.requests == 3
