"""The plugin runs the same command logic as the broker's programs."""

import inspect

import quorate_broker.cli.printing
import quorate_broker.cli.shared
import quorate_operator.cli.printing
import quorate_operator.cli.shared


def test_the_generated_copy_is_current():
    original = inspect.getsource(quorate_broker.cli.shared)
    assert inspect.getsource(quorate_operator.cli.shared) == original, "run make generate"
    original = inspect.getsource(quorate_broker.cli.printing)
    assert inspect.getsource(quorate_operator.cli.printing) == original, "run make generate"
