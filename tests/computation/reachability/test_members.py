"""Stand-ins are described in words."""

from __future__ import annotations

import pytest

from computation.reachability.members import (
    ENTITY,
    NODE,
    OTHER_ADDRESSES,
    OTHER_PODS,
    POD,
    REMOTE_POD,
    SERVICE,
    Member,
    in_words,
)

WEB = (("app", "web"),)


@pytest.mark.parametrize(
    ("member", "many", "one"),
    [
        (OTHER_PODS, "Pods of unknown Namespaces", "a Pod of an unknown Namespace"),
        (
            OTHER_PODS._replace(labels=WEB),
            "Pods with app=web in unknown Namespaces",
            "a Pod with app=web in an unknown Namespace",
        ),
        (Member(POD, "shop"), "other Pods of Namespace shop", "another Pod of Namespace shop"),
        (
            Member(POD, "shop", labels=(("a.io/b", "c"), ("tier", "*"))),
            "Pods with a.io/b=c,tier in Namespace shop",
            "a Pod with a.io/b=c,tier in Namespace shop",
        ),
        (
            Member(POD, "{a.io/team=a}"),
            "Pods of unknown Namespaces with a.io/team=a",
            "a Pod of an unknown Namespace with a.io/team=a",
        ),
        (
            Member(POD, "clusterset"),
            "other Pods of Namespace clusterset",
            "another Pod of Namespace clusterset",
        ),
        (Member(NODE), "other Nodes", "another Node"),
        (Member(NODE, labels=WEB), "Nodes with app=web", "a Node with app=web"),
        (
            Member(ENTITY, "vms", labels=WEB),
            "ExternalEntities with app=web in Namespace vms",
            "an ExternalEntity with app=web in Namespace vms",
        ),
        (
            Member(REMOTE_POD, "shop"),
            "Pods of Namespace shop in other clusters",
            "a Pod of Namespace shop in another cluster",
        ),
    ],
)
def test_stand_in_and_its_name_have_the_same_words(member: Member, many: str, one: str) -> None:
    assert in_words(member) == in_words(str(member)) == many
    assert in_words(member, one=True) == one


def test_namespace_named_node_is_not_a_node() -> None:
    assert in_words(Member(POD, "node")) == "other Pods of Namespace node"


@pytest.mark.parametrize(
    "member",
    [
        Member(POD, "shop", "web"),
        Member(NODE, "", "a", "::1"),
        Member(SERVICE, "a", "b"),
        OTHER_ADDRESSES,
        "::/0",
    ],
)
def test_other_names_are_unchanged(member: Member | str) -> None:
    assert in_words(member) == in_words(member, one=True) == str(member)
