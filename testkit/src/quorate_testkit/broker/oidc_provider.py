"""A real OpenID provider on the loopback interface, with one client and the account `ann`."""

from __future__ import annotations

import contextlib
import json
import pathlib
import subprocess
from collections.abc import Iterator

from quorate_testkit.broker.certificates import Authority
from quorate_testkit.broker.processes import eventually, free_port

SECRET = "a secret: with+special/characters"


class Provider:
    """`page` is the dashboard's address."""

    def __init__(self, folder: pathlib.Path, page: str) -> None:
        self.authority, port = Authority(folder / "ca"), free_port()
        self.url, self._file = f"https://127.0.0.1:{port}", folder / "provider.json"
        server = self.authority.issue("server")
        client: dict[str, object] = {"client_id": "quorate", "client_secret": SECRET}
        client |= {"redirect_uris": [page], "post_logout_redirect_uris": [page]}
        tls = {"certificate": str(server.certificate), "key": str(server.key)}
        self._config: dict[str, object] = {"port": port, "client": client, **tls}
        self.set_ann()

    def set_ann(self, **claims: object) -> None:
        ann = {"email": "ann@example.com", "email_verified": True, "groups": ["payments"]}
        self._file.write_text(json.dumps(self._config | {"accounts": {"ann": ann | claims}}))

    @contextlib.contextmanager
    def running(self, program: pathlib.Path) -> Iterator[None]:
        """`program` is the installed `main.js` of `testbed/oidc`."""
        log, command = self._file.with_suffix(".log"), ["node", str(program), str(self._file)]
        with (
            log.open("wb") as output,
            subprocess.Popen(command, stdout=output, stderr=output) as process,
        ):
            try:
                eventually(lambda: "listening" in log.read_text(), "the provider")
                yield
            finally:
                process.terminate()
