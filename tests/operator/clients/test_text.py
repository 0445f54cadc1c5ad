"""Text of users arrives unchanged, by every kind of request with which the operator writes."""

from __future__ import annotations

import asyncio

import pytest

from quorate_operator.manifests.yaml_flow import flow
from quorate_testkit.operator.fake_kubernetes import FakeKubernetes
from quorate_testkit.operator.reconcile_harness import running_reconciler
from quorate_testkit.operator.texts import TEXTS


@pytest.mark.parametrize("text", TEXTS)
def test_any_text_arrives_unchanged(text):
    async def story():
        fake = FakeKubernetes()
        metadata = {"name": "x", "namespace": "shop", "annotations": {"said": text}}
        config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
        other = {**config, "metadata": {**metadata, "name": "y"}}
        async with fake.connect(over_http=True) as kube:
            await kube.apply(config, "me", force=False)
            await kube.create(other)
            for name in ("x", "y"):
                body = {"metadata": {"annotations": {"again": text}}}
                await kube.merge("ConfigMap", "shop", name, body)
                found = await kube.get("ConfigMap", "shop", name)
                assert found["metadata"]["annotations"] == {"said": text, "again": text}

    asyncio.run(story())


def test_a_lone_surrogate_becomes_the_replacement_character():
    """As Kubernetes itself reads it."""
    assert flow(["\ud83d", "\ude80 \\ud83d"]) == r'["\ufffd", "\ufffd \\ud83d"]'


@pytest.mark.parametrize("text", TEXTS)
def test_an_annotation_for_pods_arrives_unchanged_in_their_template(scene, text):
    async def story():
        async with running_reconciler(scene, over_http=True) as harness:
            annotations = {"example.com/contact": text}
            harness.edit(template={"pod": {"metadata": {"annotations": annotations}}})
            await harness.converge()
            assert harness.condition("Ready")["status"] == "True"
            workload = harness.fake.objects["statefulsets", "shop", "orders-broker"]
            found = workload["spec"]["template"]["metadata"]["annotations"]
            assert found["example.com/contact"] == text
            assert (await harness.run()).outcome == "done"
            assert harness.fake.writes == [], "what arrived is what was wanted"

    asyncio.run(story())


def test_a_refused_setting_with_an_emoji_is_reported(scene):
    async def story():
        async with running_reconciler(scene, over_http=True) as harness:
            await harness.converge()
            harness.says = [scene.view(2, 5, config_version=1)] * 3
            harness.admin.bad = {"num.partitions": "'🚀' is no number"}
            harness.edit(config={"num.partitions": "🚀"})
            await harness.run()
            assert harness.status["observedGeneration"] == 2
            assert "🚀" in harness.condition("ConfigInSync")["message"]

    asyncio.run(story())


def test_the_note_of_an_event_is_truncated_between_two_characters(scene):
    async def story():
        async with running_reconciler(scene, over_http=True) as harness:
            await harness.converge()
            problem = "🚀" * 600
            harness.edit(template={"pod": {"metadata": {"annotations": {"x": "y"}}}})
            harness.fake.refuse["apply statefulsets/orders-broker"] = (422, f"a{problem}")
            await harness.run()
            events = [one for key, one in harness.fake.objects.items() if key[0] == "events"]
            (note,) = [one["note"] for one in events if "🚀" in one["note"]]
            assert 1020 < len(note.encode()) <= 1024

    asyncio.run(story())
