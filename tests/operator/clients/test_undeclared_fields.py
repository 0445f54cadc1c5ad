"""An operator that is newer than its CRDs still reports the rest of the status."""

from quorate_testkit.operator.reconcile_harness import with_harness

MESSAGE = """failed to create typed patch object (shop/orders; quorate.dev/v1alpha1, \
Kind=BrokerCluster): errors:
  .status.drain: field not declared in schema
  .status.conditions[type="Ready"].message: field not declared in schema"""


@with_harness
async def test_a_status_is_written_without_the_fields_that_the_crd_lacks(harness):
    await harness.converge()
    harness.edit(replicas=1)
    harness.fake.refuse_once["apply brokerclusters/orders/status"] = (500, MESSAGE)
    await harness.run()
    assert harness.condition("Scaled")["status"] == "False"
    assert "drain" not in harness.status
    assert not any("message" in one for one in harness.status["conditions"])
