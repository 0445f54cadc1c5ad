"""A mirror's ACLs reach only what it copies, and an application that has moved keeps its own."""

import pytest

from quorate_broker.core.metadata.mirrors import MirrorSpec, Source
from quorate_broker.core.security.acls import Acl, PatternType, Permission
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.features.mirroring.rules import acl_rules
from quorate_broker.shared.errors import KafkaError

KINDS = {"t": ResourceType.TOPIC, "g": ResourceType.GROUP, "x": ResourceType.TRANSACTIONAL_ID}


def parse(text: str) -> set[Acl]:
    """`ann:t:pay+` allows ann the topics with the prefix pay, and `!ann:g:x` denies the group x.

    A name in capitals is a group of users.
    """
    return {
        Acl(
            KINDS[kind],
            PatternType.PREFIXED if name.endswith("+") else PatternType.LITERAL,
            name.removesuffix("+"),
            f"{'Group' if user.isupper() else 'User'}:{user.removeprefix('!')}",
            "*",
            Operation.READ,
            Permission.DENY if user.startswith("!") else Permission.ALLOW,
        )
        for user, kind, name in (one.split(":") for one in text.split())
    }


def plan(source: str, copying: str, *, foreign="", moved="", known="", **spec) -> set[Acl]:
    scope = acl_rules.make_scope(
        MirrorSpec(Source(""), **spec),
        copying.split(),
        foreign.split(),
        ["billing", "audit", "*"],
        dict.fromkeys(moved.split(), True),
    )
    return acl_rules.plan(scope, parse(source), parse(known), parse(known)).wanted


@pytest.mark.parametrize(
    ("source", "spec", "wanted"),
    [
        ("*:t:pay+", {"topics": ("clicks",)}, ""),
        ("a:t:* !b:t:cl+", {"topics": ("clicks",)}, "a:t:clicks !b:t:clicks"),
        ("a:t:cli+ a:t:c+", {"topics": ("cl*",)}, "a:t:cli+ a:t:clicks"),
        ("a:t:* a:t:pay+ b:g:* b:x:*", {}, "a:t:* a:t:pay+ b:g:* b:x:*"),
        ("a:t:* a:t:cl+", {"exclude_topics": ("pay*",)}, "a:t:clicks a:t:cl+"),
        ("a:t:next+ !G:t:n+", {"topics": ("next*",)}, "a:t:next+ !G:t:next+"),
        ("G:t:clicks !a:g:x b:g:x", {"topics": ("clicks",)}, "G:t:clicks !a:g:x"),
        ("a:t:_+", {}, "a:t:_+"),
        ("a:t:_+", {"schemas": False}, ""),
        ("*:t:cl+ !b:t:*", {"topics": ("cl*",)}, "*:t:cl+ !b:t:cl+ !b:t:clicks"),
        ("b:t:next+ !b:t:n+ !c:t:n+", {"topics": ("next*",)}, "b:t:next+ !b:t:next+"),
        ("*:g:new-+ !b:g:*", {"groups": ("new-*",)}, "*:g:new-+ !b:g:new-+"),
        ("a:t:* a:t:/subjects/+", {"schemas": False}, "a:t:clicks"),
        ("a:t:clicks a:g:* b:g:* b:x:id", {"topics": ("clicks",)}, "a:t:clicks a:g:*"),
        ("a:g:* a:g:au+", {"groups": ("billing", "new")}, "a:g:billing a:g:new"),
        ("a:g:*", {"exclude_groups": ("audit",)}, "a:g:billing"),
    ],
)
def test_an_acl_reaches_no_further_than_the_selection(source, spec, wanted):
    assert plan(source, "clicks", **spec) == parse(wanted)


def test_the_source_appoints_no_writer_of_tables():
    assert plan("a:t:_tables", "clicks") == set()
    assert plan("a:t:_tables", "_tables") == parse("a:t:_tables")


def test_no_new_acl_opens_or_locks_a_topic_of_this_cluster():
    source = "a:t:payroll a:t:pay+ !b:t:* a:t:cl+"
    wanted = "a:t:payments !b:t:payments !b:t:clicks a:t:cl+"
    assert plan(source, "clicks payments", foreign="payroll") == parse(wanted)


def test_an_acl_that_an_older_version_copied_too_widely_is_removed():
    assert plan("*:t:pay+", "clicks", known="*:t:pay+", topics=("clicks",)) == set()


def test_an_upgrade_opens_no_topic_that_a_wide_denial_had_closed():
    acls = "*:t:pay+ !b:t:*"
    found = plan(acls, "pay1", foreign="pay2", known=acls, topics=("pay*",))
    assert found == parse("*:t:pay+ !b:t:pay+ !b:t:pay1")


def test_a_moved_application_may_create_topics_under_its_prefix():
    acls = "a:t:app-+"
    assert plan(acls, "other", foreign="app-new", moved="app-old", known=acls) == parse(acls)


def test_a_cleanup_at_the_source_takes_nothing_from_a_moved_application():
    moved, staying = "a:t:orders a:g:billing a:x:id+", "b:t:clicks b:g:audit"
    known = f"{moved} {staying} c:t:*"
    wanted = parse(f"{moved} c:t:orders")
    assert plan("!a:g:billing !a:t:orders", "clicks", moved="orders", known=known) == wanted
    again = plan("", "clicks", moved="orders", known=f"{moved} c:t:orders")
    assert again == wanted


def test_a_lock_of_all_topics_at_the_source_spares_the_promoted_ones():
    assert plan("!a:t:*", "clicks", moved="orders") == parse("!a:t:clicks")


def test_narrowing_stops_at_the_limit_of_acls():
    topics = " ".join(f"t{number}" for number in range(10_001))
    with pytest.raises(KafkaError, match="more than 20000 ACLs"):
        plan("a:t:* b:t:*", topics, topics=("t*",))
