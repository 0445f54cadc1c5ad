"""A background task waits while its modules cannot be imported, and then does its work."""

import asyncio
import contextlib

import pytest

from quorate_broker.shared import lazy_imports
from quorate_broker.shared.long_passes import MeteredLoop
from quorate_testkit.broker.harnesses import mirror_link
from quorate_testkit.broker.harnesses.single_node import consume
from quorate_testkit.broker.harnesses.store_site import on_site
from quorate_testkit.broker.harnesses.two_clusters import on_two_clusters
from quorate_testkit.broker.harnesses.virtual_site import advance, until


@contextlib.contextmanager
def missing(module):
    """Lets each import of that module of the broker's package fail, as during an upgrade."""

    async def prepare(*modules):
        if module in modules:
            raise lazy_imports.LoadError(f"ModuleNotFoundError: {module}")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(lazy_imports, "is_prepared", lambda *modules: module not in modules)
        patch.setattr(lazy_imports, "prepare", prepare)
        yield


@on_two_clusters()
async def test_a_mirror_resumes_after_a_start_without_its_modules(source, target, caplog):
    link = await mirror_link.mirror(source, target)
    target.kill()
    await source.write("t", b"c")
    with missing("features.mirroring.service.service"):
        await target.start()
        await advance(5 * lazy_imports.RETRY_S)
    assert caplog.text.count("Cannot load the mirrors") == 1
    await link.catch_up("t")
    await mirror_link.assert_same_records(source, target, "t")


def test_a_restore_of_a_topic_waits_for_its_modules(monkeypatch, tmp_path, caplog):
    @on_site
    async def story(site):
        async with site.serving(1):
            await site.write(await site.create("t"), b"a")
            await site.back_up("b")
            with missing("features.backups.service.service"):
                restoring = asyncio.create_task(site.restore_topic("t", "copy"))
                await until(lambda: "Cannot load the restore of topics" in caplog.text)
            await restoring
            assert consume(await site.leader("copy")) == [b"a"]

    story(monkeypatch, tmp_path)


@pytest.mark.traceback("KeyError: 'broken'")
@pytest.mark.parametrize(
    ("error", "has_traceback"), [(ImportError, False), (OSError, False), (KeyError, True)]
)
def test_only_a_possible_bug_is_logged_with_a_traceback(error, has_traceback, monkeypatch, caplog):
    monkeypatch.setattr(lazy_imports, "RETRY_S", 0)
    errors = [error("broken"), error("broken")]

    def load():
        if errors:
            raise errors.pop()
        return "loaded"

    loading = lazy_imports.retry("a feature", lambda: lazy_imports.call(load))
    with asyncio.Runner(loop_factory=MeteredLoop) as runner:
        assert runner.run(loading) == "loaded"
    assert [bool(record.exc_info) for record in caplog.records] == [has_traceback]
