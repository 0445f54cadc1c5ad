"""The line on a terminal that shows a command's progress, drawn by `rich`.

`output.progress` imports this module only for work that takes a while, because `rich` is slow to
import.
"""

from __future__ import annotations

import sys

from rich.console import Console
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

BAR_COLUMNS = 20


class ProgressLine:
    """One line on standard error, which is cut at the width of the terminal."""

    def __init__(self) -> None:
        self._console = Console(file=sys.stderr)
        self._live: Live | None = None

    def show(self, text: str, share: float | None) -> None:
        """Show the text literally, followed by a bar if the share of finished work is known."""
        row = Table.grid(padding=(0, 1))
        bars = [] if share is None else [ProgressBar(1, share, width=BAR_COLUMNS)]
        row.add_row(Text(text, no_wrap=True, overflow="ellipsis"), *bars)
        if self._live is None:
            self._live = Live(
                console=self._console,
                auto_refresh=False,
                transient=True,
                redirect_stdout=False,
                redirect_stderr=False,
            )
            self._live.start()
            self._console.show_cursor()  # Ctrl-Z or SIGKILL would leave the cursor hidden
        self._live.update(row, refresh=True)

    def erase(self) -> None:
        if self._live is not None:
            self._live.stop()
            self._live = None
