"""A broker registers its pod's information, whenever that arrives."""

import random

import pytest

from quorate_broker.runtime.membership import registration
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.single_node import running_node


@pytest.mark.parametrize(
    ("owner", "step"),
    [(registration.Registration, "_build_registration"), (registration, "_is_registered")],
)
def test_files_that_change_during_the_first_registration_are_registered(
    tmp_path, monkeypatch, owner, step
):
    original = getattr(owner, step)

    def write_meanwhile(*arguments):
        if result := original(*arguments):
            (tmp_path / "rack").write_text("zone-a")
            (tmp_path / "advertised").write_text("out=[2001:db8::7]:9094")
        return result

    async def scenario():
        listener = '{name="out", port=9094, authentication="none", advertised="{pod_info}"}'
        settings = (f"pod.info.dir={tmp_path}", f"listeners=[{listener}]")
        async with running_node(SimDisk(random.Random(1)), *settings) as single:
            view = single.node._view
            await single.until(lambda: view.overview().members[0].rack == "zone-a")
            assert view.overview().members[0].advertised == (("out", "[2001:db8::7]:9094"),)

    monkeypatch.setattr(owner, step, write_meanwhile)
    virtual_time.run(scenario())
