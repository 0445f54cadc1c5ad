"""Runs `kubectl port-forward`, for the plugin's requests and for the dashboard's connections."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import re
from collections.abc import AsyncIterator, Sequence
from typing import Final

HOST: Final = "127.0.0.1"
OPEN_TIMEOUT_S: Final = 15.0
"""How long kubectl may take to open its port."""
_CHUNK_BYTES: Final = 64 * 1024
_FORWARDING: Final = re.compile(r"Forwarding from 127\.0\.0\.1:(\d+)")


class ForwardFailed(Exception):
    """kubectl has opened no port. The message is what kubectl has printed."""


@dataclasses.dataclass(frozen=True, slots=True)
class ForwardedPort:
    """A port on `HOST` that leads to a pod."""

    number: int
    _output: asyncio.StreamReader

    async def wait_until_lost(self) -> None:
        """Returns when kubectl has ended.

        kubectl prints a line for each connection, and would block if nobody read its output. A
        caller that opens many connections must therefore run this method meanwhile.
        """
        while await self._output.read(_CHUNK_BYTES):
            pass


@contextlib.asynccontextmanager
async def forward(arguments: Sequence[str]) -> AsyncIterator[ForwardedPort]:
    """Runs kubectl with these arguments during the block. Raises ForwardFailed."""
    process = await asyncio.create_subprocess_exec(
        "kubectl", *arguments, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT
    )
    assert process.stdout is not None
    try:
        yield ForwardedPort(await _read_port(process.stdout), process.stdout)
    finally:
        if not process.stdout.at_eof():
            with contextlib.suppress(ProcessLookupError):
                process.terminate()
        await process.wait()


async def _read_port(output: asyncio.StreamReader) -> int:
    lines = []
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(OPEN_TIMEOUT_S):
            async for line in output:  # warnings may come first
                lines.append(line.decode(errors="replace"))
                if found := _FORWARDING.match(lines[-1]):
                    return int(found[1])
    raise ForwardFailed("".join(lines).strip() or "kubectl port-forward did not open a port")
