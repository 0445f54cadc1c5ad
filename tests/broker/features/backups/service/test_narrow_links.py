"""A backup whose uploads take longer than every timeout, in virtual time."""

from quorate_broker.features.backups.service import messages
from quorate_broker.features.backups.service.participant import Participant
from quorate_broker.shared import silence
from quorate_testkit.broker.fakes.virtual_time import advance
from quorate_testkit.broker.harnesses.store_site import Site, on_site

TIMEOUT_S = 4


@on_site
async def test_each_broker_uploads_its_object_once_however_long_it_takes(site: Site) -> None:
    put, keys = site.store.put, []

    async def put_slowly(key, *pieces):
        if key.endswith(".batches"):
            keys.append(key)
            for _ in range(6 * TIMEOUT_S):
                await advance(0.5)
                silence.note_progress()
        await put(key, *pieces)

    site.patch.setattr(messages, "upload_timeout_ms", lambda _: TIMEOUT_S * 1000)
    site.patch.setattr(site.store, "put", put_slowly)
    async with site.serving(2):
        leaders = [await site.create(f"t{number}") for number in range(4)]
        for one in leaders:
            await site.write(one, b"a")
        assert {one.state.leader_id for one in leaders} == {1, 2}
        await site.back_up("slow")
    assert sorted(keys) == sorted(site.data_keys())
    assert len(keys) == 2


@on_site
async def test_an_upload_that_hangs_is_reported(site: Site) -> None:
    site.patch.setattr(messages, "upload_timeout_ms", lambda _: TIMEOUT_S * 1000)
    site.patch.setattr(Participant, "_upload", lambda *_: advance(1e6))
    async with site.serving(1):
        await site.write(await site.create("t"), b"a")
        await site.backups().start("hung", False)
        await advance(2 * TIMEOUT_S)
        assert "no progress for 4 s" in (await site.backups().describe("hung"))["error"]
