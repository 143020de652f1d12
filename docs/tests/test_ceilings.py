"""Keeps each page below its ceiling of words, so that growth is a visible decision."""

from ceilings import ceiling_for, parse, sizes
from pages import ROOT

FILE = "docs/tests/ceilings.txt"


def complaints(words: dict[str, int], ceilings: dict[str, int]) -> list[str]:
    found = [f"{page} is gone: remove it from {FILE}" for page in ceilings if page not in words]
    for page, count in words.items():
        if page not in ceilings:
            found.append(f"{page} has no ceiling: add `{page} {ceiling_for(count)}` to {FILE}")
        elif count > ceilings[page]:
            found.append(
                f"{page} has {count} words, but its ceiling is {ceilings[page]}: remove what its "
                f"reader doesn't need, or raise the ceiling in {FILE}, and say in the commit "
                "which reader needs the text. Don't squeeze a sentence to fit."
            )
    return found


def test_the_check_finds_pages_that_are_too_long_new_or_gone() -> None:
    ceilings = parse("# A comment.\nfull 100\nlong 100\ngone 100\n")
    gone, long, new = complaints({"full": 100, "long": 101, "new": 101}, ceilings)
    assert gone.startswith("gone is gone")
    assert long.startswith("long has 101 words")
    assert "add `new 107`" in new


def test_each_page_has_a_ceiling_and_stays_below_it() -> None:
    found = complaints(sizes(), parse((ROOT / FILE).read_text()))
    assert not found, "\n".join(found)
