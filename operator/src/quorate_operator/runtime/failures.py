"""Describes a reconciliation that ended with an exception, for the status of a resource."""

from __future__ import annotations

import pathlib
import traceback
from typing import Final

from quorate_operator.clients.kube import KubeError
from quorate_operator.exception_groups import first_exception

TIME_LIMIT_S: Final = 540.0
"""The time limit of a reconcile pass. It is shorter than the timeout in `workers.py`, to leave time
to write the status.
"""


def describe(error: BaseException) -> str:
    """Describes an error; returns "" for a transient one, such as a conflict or an outage of the
    API server.

    The text of an unexpected exception is left out, since it may quote a Secret.
    """
    error = first_exception(error)
    if isinstance(error, KubeError):
        if not error.final or error.leaving:
            return ""
        cause = f"the API server refused a request: {error.message}"
    else:
        frames = traceback.extract_tb(error.__traceback__)
        ours = [one for one in frames if "quorate_operator" in one.filename] or frames
        place = f" in {pathlib.Path(ours[-1].filename).name}:{ours[-1].lineno}" if ours else ""
        cause = f"{type(error).__name__}{place}"
    return (
        "The operator failed to reconcile this resource, so the rest of its status may be outdated."
        f" It keeps retrying, and its log has the details. Cause: {cause}"
    )
