"""Volumes with `storage.maxSize` grow when a broker asks for it."""

import datetime

from quorate_operator.facts import Member
from quorate_operator.names import ABOVE_SPEC_ANNOTATION
from quorate_testkit.operator.reconcile_harness import BC, claim, with_harness

NAMES = [f"data-orders-broker-{n}" for n in range(3)]
STORAGE = {"size": "1Gi", "maxSize": "10Gi"}
BLOCKED = "StorageGrowthBlocked"


def claims(harness):
    return [harness.fake.objects["persistentvolumeclaims", "shop", name] for name in NAMES]


def sizes(harness):
    return [one["spec"]["resources"]["requests"]["storage"] for one in claims(harness)]


def deliver(harness):
    for one, size in zip(claims(harness), sizes(harness), strict=True):
        one["status"] = {"capacity": {"storage": size}}


async def begin(harness, storage=STORAGE):
    harness.edit(storage=storage)
    for name in NAMES:
        harness.fake.put("persistentvolumeclaims", claim(name))
    await harness.converge()


async def ask(harness, gibibytes, leader=2, passes=3):
    """Broker 1 reports the size that it needs."""
    first = Member(1, "inc-1", "0.1.0", disk_wanted_bytes=gibibytes and int(gibibytes * 2**30))
    members = (first, *(Member(n, f"inc-{n}", "0.1.0", disk_wanted_bytes=0) for n in (2, 3)))
    harness.says = [harness.scene.view(leader, 5, members=members)] * 3
    for _ in range(passes):
        await harness.run()


def is_settled(harness):
    return {harness.condition(kind)["status"] for kind in ("Reconciling", "Stalled")} == {"False"}


@with_harness
async def test_all_volumes_grow_once_and_the_size_in_the_spec_does_not_undo_it(harness):
    storage = STORAGE | {"replace": "Guided"}
    await begin(harness, dict(storage))
    await ask(harness, 2.5)
    deliver(harness)
    for gibibytes in (2.5, 0):
        await ask(harness, gibibytes)
        assert sizes(harness) == ["3Gi"] * 3
    assert harness.fake.objects[BC]["spec"]["storage"] == storage
    assert (harness.status["storage"]["size"], harness.status["storage"]["replacing"]) == (
        "3Gi",
        [],
    )
    harness.fake.writes.clear()
    await harness.run()
    assert harness.fake.writes == []
    harness.edit(storage=STORAGE | {"size": "5Gi"})
    await harness.run()
    assert sizes(harness) == ["5Gi"] * 3


@with_harness
async def test_nothing_grows_without_a_maximum(harness):
    await begin(harness, {"size": "1Gi"})
    await ask(harness, 3)
    assert sizes(harness) == ["1Gi"] * 3


@with_harness
async def test_volumes_grow_without_a_leader(harness):
    await begin(harness)
    await ask(harness, 3, leader=None)
    assert sizes(harness) == ["3Gi"] * 3


@with_harness
async def test_a_new_volume_follows_the_others_except_one_that_a_user_has_expanded(harness):
    await begin(harness)
    await ask(harness, 3)
    claims(harness)[1]["spec"]["resources"]["requests"]["storage"] = "8Gi"
    deliver(harness)
    harness.fake.put("persistentvolumeclaims", claim(NAMES[2]))
    await ask(harness, 0)
    assert sizes(harness) == ["3Gi", "8Gi", "3Gi"]


@with_harness
async def test_the_maximum_is_reported_until_it_is_raised(harness):
    await begin(harness)
    await ask(harness, 15)
    assert (sizes(harness), harness.condition(BLOCKED)) == (["10Gi"] * 3, {})
    deliver(harness)
    await harness.run()
    assert harness.condition(BLOCKED)["reason"] == "MaxSizeReached"
    assert "MaxSizeReached" in {one.get("reason") for one in harness.fake.objects.values()}
    assert is_settled(harness)
    harness.edit(storage=STORAGE | {"maxSize": "1Ti"})
    await harness.run()
    assert (sizes(harness), harness.condition(BLOCKED)) == (["15Gi"] * 3, {})


@with_harness
async def test_a_storage_class_that_cannot_expand_is_reported_and_stalls_nothing(harness):
    await begin(harness)
    for name in NAMES:
        harness.fake.refuse[f"merge persistentvolumeclaims/{name}"] = (403, "must support resize")
    await ask(harness, 3)
    harness.clock.moment += datetime.timedelta(hours=1)
    assert (await harness.run()).poll_s
    assert harness.condition(BLOCKED)["reason"] == "ExpansionRefused"
    assert "must support resize" in harness.condition(BLOCKED)["message"]
    assert is_settled(harness)
    harness.fake.refuse.clear()
    await harness.run()
    assert (sizes(harness), harness.condition(BLOCKED)) == (["3Gi"] * 3, {})


@with_harness
async def test_an_undelivered_size_is_reported_is_not_raised_and_can_be_cancelled(harness):
    await begin(harness)
    await ask(harness, 3)
    await ask(harness, 9)
    assert (sizes(harness), harness.condition(BLOCKED)) == (["3Gi"] * 3, {})
    for number, kind in enumerate(("ControllerResizeError", "FileSystemResizePending")):
        claims(harness)[number]["status"]["conditions"] = [{"type": kind, "status": "True"}]
    harness.clock.moment += datetime.timedelta(minutes=11)
    assert (await harness.run()).poll_s
    for words in ("ControllerResizeError", "kubectl quorate roll", "still waiting for 3Gi"):
        assert words in harness.condition(BLOCKED)["message"]
    assert is_settled(harness)
    for limit, size in (("2Gi", "2Gi"), ("1Gi", str(2**30 + 1)), ("10Gi", "9Gi")):
        harness.edit(storage=STORAGE | {"maxSize": limit})
        await ask(harness, 9)
        assert sizes(harness) == [size] * 3


@with_harness
async def test_only_a_lower_size_replaces_volumes_that_have_grown(harness):
    """A rollback that removes or lowers `maxSize` must not leave the data without room."""
    guided = {"size": "1Gi", "replace": "Guided"}
    await begin(harness, guided | STORAGE)
    await ask(harness, 5)
    harness.edit(storage=guided | {"maxSize": "3Gi"})
    await ask(harness, 5)
    assert (sizes(harness), harness.status["storage"]["replacing"]) == (["3Gi"] * 3, [])
    deliver(harness)
    for fields in ({"maxSize": "2Gi"}, {}, {"size": "2Gi"}, {"size": "3Gi"}):
        harness.edit(storage=guided | fields)
        await ask(harness, 0)
        assert not harness.status["storage"]["replacing"]
    harness.edit(storage=guided)
    await harness.run()
    assert harness.status["storage"]["replacing"] == NAMES


@with_harness
async def test_a_size_that_catches_up_with_the_volumes_is_no_expansion(harness):
    await begin(harness)
    await ask(harness, 2.5)
    deliver(harness)
    expected = dict(claims(harness)[0]["metadata"]["annotations"])
    del expected[ABOVE_SPEC_ANNOTATION]
    harness.clock.moment += datetime.timedelta(hours=1)
    harness.edit(storage=STORAGE | {"size": "3Gi"})
    await harness.run()
    assert claims(harness)[0]["metadata"]["annotations"] == expected
    assert not harness.status["storage"]["resizing"]


def set_quota(harness, name, hard, used):
    quota = {"spec": {"hard": {name: hard}}, "status": {"used": {name: used}}}
    harness.fake.put("resourcequotas", {"metadata": {"name": name, "namespace": "shop"}} | quota)


@with_harness
async def test_the_volumes_share_the_room_of_the_tightest_quota(harness):
    await begin(harness)
    of_class = "{}.storageclass.storage.k8s.io/requests.storage"
    set_quota(harness, of_class.format("slow"), "0", "0")
    set_quota(harness, of_class.format("fast"), "100Gi", "3Gi")
    set_quota(harness, "requests.storage", "12Gi", "5Gi")
    for _ in range(2):
        await ask(harness, 8, passes=1)
        set_quota(harness, "requests.storage", "12Gi", "11Gi")
        deliver(harness)
        assert sizes(harness) == ["3Gi"] * 3
    assert harness.condition(BLOCKED)["reason"] == "QuotaReached"
    assert is_settled(harness)
    set_quota(harness, "requests.storage", "50Gi", "11Gi")
    await harness.run()
    assert (sizes(harness), harness.condition(BLOCKED)) == (["8Gi"] * 3, {})


@with_harness
async def test_a_new_broker_gets_a_volume_of_the_grown_size(harness):
    def read_workload():
        spec = harness.fake.objects["statefulsets", "shop", "orders-broker"]["spec"]
        request = spec["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]
        return spec["replicas"], request["storage"], spec["template"]

    await begin(harness)
    *_, template = read_workload()
    await ask(harness, 3)
    deliver(harness)
    await ask(harness, 0)
    assert not any("statefulsets" in one for one in harness.fake.writes)
    harness.edit(replicas=4)
    await ask(harness, 0)
    assert read_workload() == (4, "3Gi", template)
    assert [one for one in harness.fake.writes if "statefulsets" in one] == [
        "delete statefulsets/orders-broker",
        "apply statefulsets/orders-broker",
    ]
