"""`quorate erase --check`: says where a key still exists.

A cluster does not know who mirrors it, because a mirror reads like any consumer. So the user names
these clusters, or says that there are none. The command succeeds only if every place is clean.
"""

from __future__ import annotations

import base64
import contextlib
from argparse import Namespace

from quorate_broker.cli import output
from quorate_broker.cli.connection import jobs, profile
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.output import CommandError, Json
from quorate_broker.features.erasure.rules.matching import make_place
from quorate_broker.shared.text import counted

_UNNAMED = (
    "A cluster does not know who mirrors it. Name each such cluster with --mirror PROFILE, or add "
    "--no-mirrors if there is none."
)


def run(session: Session, chosen: Namespace, key: bytes) -> None:
    if chosen.mirror and chosen.no_mirrors:
        raise CommandError("use either --mirror or --no-mirrors, not both")
    body = {"topic": chosen.topic, "key": base64.b64encode(key).decode()}
    own = _search(session, body)
    places: list[Json] = [*own["places"], *_check_mirrors(chosen, body, own)]
    if not (own["has_topic"] or chosen.deleted):
        places.append(_describe_missing(chosen.topic))
    is_erased = all(place["state"] == "clean" for place in places)
    result = {"topic": chosen.topic, "is_erased": is_erased, "places": places}
    notes = dict.fromkeys(place["note"] for place in places if place["note"])
    lines = [*output.table([_to_row(place) for place in places]), "", *notes]
    output.show(
        chosen, result, [*lines, "The key is in none of these places."] if is_erased else lines
    )
    if not is_erased:
        raise CommandError(_summarize(places))


def _describe_missing(topic: str) -> Json:
    """Return a place with the state `unknown`, for a topic that the cluster does not have.

    Without it, a search in a mistyped topic would find nothing, and report the key as erased.
    """
    note = f"The cluster has no topic {topic}. Correct the name, or add --deleted if it is right."
    return dict(make_place("brokers", f"topic {topic}", note=note)) | {"state": "unknown"}


def _search(session: Session, body: Json) -> Json:
    return jobs.run(session.admin, "/v1/key_searches", body, "Searching for the key")


def _check_mirrors(chosen: Namespace, body: Json, own: Json) -> list[Json]:
    places: list[Json] = []
    searched = {own["cluster_id"]}
    related = dict(own["related_clusters"])
    for name in dict.fromkeys(chosen.mirror):
        try:
            found = _search_profile(chosen, name, body)
        except CommandError as error:
            places.append(_unknown(name, f"Profile {name} was not searched: {error}."))
            continue
        if found["cluster_id"] == own["cluster_id"]:
            raise CommandError(f"the profile {name} leads to this cluster: correct --mirror")
        searched.add(found["cluster_id"])
        related |= {
            f"{mirror} of {name}": source for mirror, source in found["related_clusters"].items()
        }
        places += _as_mirror(name, found["places"])
    for mirror, cluster_id in related.items():
        if cluster_id not in searched:
            advice = (
                f"Cluster {cluster_id} is the source of the mirror {mirror}: add it with --mirror."
            )
            places.append(_unknown(f"cluster {cluster_id}", advice))
    if not (chosen.mirror or chosen.no_mirrors):
        places.append(_unknown("other clusters", _UNNAMED))
    return places or [dict(make_place("mirrors", "none, as you have stated"))]


def _search_profile(chosen: Namespace, name: str, body: Json) -> Json:
    """The connection options of the command line are meant only for the first cluster."""
    options = vars(chosen) | dict.fromkeys(profile.Profile._fields) | {"profile": name}
    with contextlib.closing(Session(Namespace(**options))) as session:
        return _search(session, body)


def _as_mirror(name: str, places: list[Json]) -> list[Json]:
    left = [
        place | {"kind": "mirrors", "where": f"{name}: {place['where']}"}
        for place in places
        if place["state"] != "clean"
    ]
    return left or [dict(make_place("mirrors", name))]


def _unknown(where: str, why: str) -> Json:
    return dict(make_place("mirrors", where, note=why)) | {"state": "unknown"}


def _to_row(place: Json) -> Json:
    is_found = place["state"] == "found"
    return {
        "place": place["kind"].replace("_", " "),
        "where": place["where"],
        "state": place["state"],
        "topic": place["topic"] or ("(not known)" if is_found else None),
        "partitions": place["partitions"],
        "values": place["values"] if is_found else None,
        "tombstones": place["tombstones"] if is_found else None,
    }


def _summarize(places: list[Json]) -> str:
    with_values = sum(1 for place in places if place["values"])
    with_key = sum(1 for place in places if place["state"] == "found" and not place["values"])
    unknown = sum(1 for place in places if place["state"] == "unknown")
    findings = {
        f"the key has values in {counted(with_values, 'place')}": with_values,
        f"the key has only tombstones in {counted(with_key, 'place')}": with_key,
        f"{counted(unknown, 'place')} could not be checked": unknown,
    }
    return "; ".join(text for text, count in findings.items() if count)
