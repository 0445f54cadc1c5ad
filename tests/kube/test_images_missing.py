"""An image that is missing or cannot run: one broker tries it, and is restored automatically."""

import pytest

from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster, Json, condition

MISSING = "does-not-exist"


def uids(three: BrokerCluster) -> set[str]:
    return {pod["metadata"]["uid"] for pod in three.pods("broker")}


@pytest.mark.full
@pytest.mark.parametrize("is_missing", [True, False], ids=["missing", "too-old"])
def test_an_image_that_cannot_run_stops_one_broker_only_until_it_is_restored(
    three: BrokerCluster, is_missing: bool, request: pytest.FixtureRequest
) -> None:
    version = MISSING if is_missing else request.getfixturevalue("skipped_release")
    image, before = three.pod(1)["spec"]["containers"][0]["image"], uids(three)
    three.apply(version=version)

    def given_up() -> Json:
        status = three.status()
        assert condition(status, "Stalled")["reason"] == "ImageFailed"
        assert [node["ready"] for node in status["nodes"]] == [True] * 3
        return status

    status = eventually(given_up, deadline_s=120, what="the broker is back")
    assert status["failedImage"]["image"].endswith(f":{version}")
    assert version in condition(status, "Stalled")["message"]
    after = uids(three)
    assert len(before & after) == 2, "the other two never stopped"
    three.apply()
    assert "failedImage" not in three.settle()
    assert uids(three) == after
    assert {pod["spec"]["containers"][0]["image"] for pod in three.pods("broker")} == {image}
