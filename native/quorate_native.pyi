"""The native extension of Quorate's broker. `quorate_broker.native` loads it."""

from collections.abc import Sequence

_Buffer = bytes | bytearray | memoryview

INTERFACE: int

def skip_records(
    chunk: _Buffer, at: int, index: int, until: int
) -> tuple[int, int, int, int, bool]:
    """Step over valid records, from number `index` at position `at`, up to number `until`.

    Returns position and number of the next record; and of those before it the least and the
    greatest timestamp delta, and whether one had no key.
    """

class Appender:
    """Writes and syncs in up to `threads` threads of its own."""

    def __init__(self, threads: int) -> None: ...
    def fileno(self) -> int:
        """Readable when `take_ended` has something."""

    def start(self, token: int, handle: int, buffers: Sequence[_Buffer], position: int) -> None:
        """Write, then `fdatasync`. Until it has ended, keep the file open and the bytes as is."""

    def resize(self, threads: int) -> None: ...
    def take_ended(self) -> list[tuple[int, int, int, int]]:
        """Token, errno of the write, errno of the sync (0: none), milliseconds of the sync."""

    def list_syncs(self) -> list[tuple[int, int]]:
        """Token and milliseconds so far of each sync that is under way."""

    def close(self) -> None:
        """Wait until all appends have ended; their outcomes are dropped."""
