"""Checks that each page has the home that docs/internals/manual.md gives it."""

import re

import pytest
from pages import ROOT, pages

CRATES = sorted(manifest.parent for manifest in ROOT.glob("crates/*/Cargo.toml"))
README_OF_TESTS_OR_ASSETS = r"crates/[^/]+/(tests|fixture|assets)/(.*/)?README\.md"


def own_page(crate):
    return crate / "README.md"


def test_a_crate_has_one_page_besides_those_of_its_tests_and_assets():
    below = [page for page in pages() if page.startswith("crates/")]
    found = {page for page in below if not re.fullmatch(README_OF_TESTS_OR_ASSETS, page)}
    expected = {own_page(crate).relative_to(ROOT).as_posix() for crate in CRATES}
    assert found == expected, "a specification belongs in docs/internals, or in a comment"


@pytest.mark.parametrize("crate", CRATES, ids=lambda crate: crate.name)
def test_a_crate_has_a_table_from_question_to_file_and_those_files_exist(crate):
    answers = re.findall(r"^\| .*\?.* \| (.*) \|$", own_page(crate).read_text(), re.MULTILINE)
    paths = re.findall(r"`([\w.-]+[/.][\w/.-]*)`", " ".join(answers))
    assert paths, "the page has no table from question to file"
    folders = [crate / "src", crate, ROOT / "crates"]
    assert [path for path in paths if not any((folder / path).exists() for folder in folders)] == []


def test_the_code_map_links_to_the_page_of_each_crate():
    code_map = (ROOT / "ARCHITECTURE.md").read_text()
    links = [f"({own_page(crate).relative_to(ROOT).as_posix()})" for crate in CRATES]
    assert [link for link in links if link not in code_map] == []
