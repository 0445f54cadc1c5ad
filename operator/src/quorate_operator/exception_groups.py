"""A task group wraps its errors in exception groups, but a message names only one cause."""

from __future__ import annotations


def first_exception(error: BaseException) -> BaseException:
    """Returns the first exception inside nested exception groups."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
