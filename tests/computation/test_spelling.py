"""A suggestion is made only for a typo or a longer form, never for a sibling or an unrelated name."""

from __future__ import annotations

import pytest

from computation.lint.spelling import Vocabulary, closest, is_close, is_typo

TYPOS = "wbe:web webb:web Web:web dbb:db bd:db frontent:frontend my_app:my-app kube-sytem:kube-system"
LONG_FORMS = "postgres:postgresql redis:redis-server monitor:monitoring"
DIFFERENT = (
    "v1:v2 app-a:app-b web:db lb:db db:pdb ui:gui web:webhook zonea:zoneb shard1:shard2 prod:prod2 prod:test "
    "api:api-v2 redis:redis-0 team:team-a eu-west:eu-east blue:glue grafana:prometheus abc-de:ab-def 12:21 :-"
)


def pairs(text: str) -> list[list[str]]:
    return [each.split(":")[::step] for each in text.split() for step in (1, -1)]


@pytest.mark.parametrize(
    ("text", "typo", "close"), [(TYPOS, True, True), (LONG_FORMS, False, True), (DIFFERENT, False, False)]
)
def test_pairs_are_classified_in_both_directions(text: str, typo: bool, close: bool) -> None:
    assert [each for each in pairs(text) if (is_typo(*each), is_close(*each)) != (typo, close)] == []
    for written, known in pairs(text):
        vocabulary = Vocabulary([f"app={known}"])
        assert vocabulary.nearest(f"app={written}") == (f"app={known}" if close else None)


def test_typo_is_preferred_and_text_is_not_its_own_suggestion() -> None:
    assert closest("postgres", ["postgres", "postgresql", "postgress"]) == "postgress"
    assert closest("shop/wbe", ["shop/db", "shop/web"]) == "shop/web"
    assert closest("shop/api", ["shop/db", "shop/web"]) is None
