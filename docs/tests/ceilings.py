"""Prints a ceiling for each page, at 5% above its present size, in the format of ceilings.txt."""

from pages import ROOT, pages

HEADER = """\
# The most words that each page may have, as `wc -w` counts them.
# If you raise a ceiling, say in the commit which reader needs the text.
# `python3 docs/tests/ceilings.py` prints this list for the pages' present sizes, plus 5%.
"""


def sizes() -> dict[str, int]:
    """The number of words of each page."""
    return {page: len((ROOT / page).read_bytes().split()) for page in sorted(pages())}


def ceiling_for(words: int) -> int:
    """Adds 5%, and rounds up."""
    return (words * 105 + 99) // 100


def parse(text: str) -> dict[str, int]:
    rows = (line.split() for line in text.splitlines() if line and not line.startswith("#"))
    return {page: int(ceiling) for page, ceiling in rows}


if __name__ == "__main__":
    print(HEADER, end="")
    for page, words in sizes().items():
        print(page, ceiling_for(words))
