"""Gives an earlier release what it expects of Python, and what some builds lack.

`repository.source_of` copies this file to `sitecustomize.py` beside the release's package. Without
`os.memfd_create`, version 0.7.0 cannot start a TLS listener. It also crashes at times because of
`inspect.isawaitable`, as `quorate_broker.shared.waiting.for_result` explains.
"""

import ctypes
import inspect
import os
import sys

_MFD_CLOEXEC = 1


def _memfd_create(name: str, flags: int = _MFD_CLOEXEC) -> int:
    handle: int = ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), flags)
    if handle < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return handle


if __name__ == "sitecustomize":
    vars(inspect)["isawaitable"] = lambda value: hasattr(value, "__await__")
    if sys.platform == "linux":
        vars(os).setdefault("memfd_create", _memfd_create)
