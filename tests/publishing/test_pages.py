"""Checks the READMEs as crates.io, PyPI, and npm will show them."""

import json
import re
import runpy
import shutil
import tempfile
import tomllib
import unittest
from pathlib import Path

ROOT = Path(__file__).parents[2]
REPOSITORY = "https://git.example/owner/gossiper"
prepare = runpy.run_path(str(ROOT / "packaging/registry_page.py"))["prepare"]


def code_and_links(text):
    parts = text.split("```")
    return parts[1::2], re.findall(r"\]\(([^#)\s]+)", "".join(parts[::2]))


class Pages(unittest.TestCase):
    def test_each_crate_has_its_own_readme(self):
        """crates.io resolves relative links against the crate's folder, wherever the README is."""
        for manifest in ROOT.glob("crates/*/Cargo.toml"):
            self.assertNotIn("readme", tomllib.loads(manifest.read_text())["package"], manifest)
            self.assertTrue((manifest.parent / "README.md").is_file(), manifest)

    def prepared(self, folder, manifest):
        copy = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in ("README.md", manifest):
            shutil.copy(ROOT / folder / name, copy)
        prepare(folder, copy, REPOSITORY, "1.2.3")
        old_code, old_links = code_and_links((ROOT / folder / "README.md").read_text())
        code, links = code_and_links((copy / "README.md").read_text())
        self.assertEqual(code, old_code)
        self.assertTrue(links)
        for old, link in zip(old_links, links, strict=True):
            if "://" not in old:
                path = (ROOT / folder / old).resolve(strict=True).relative_to(ROOT.resolve())
                self.assertEqual(link, f"{REPOSITORY}/blob/v1.2.3/{path}")
        return (copy / manifest).read_text()

    def test_the_page_on_pypi_links_into_the_repository(self):
        manifest = tomllib.loads(self.prepared("clients/python", "pyproject.toml"))
        self.assertEqual(manifest["project"]["urls"], {"Repository": REPOSITORY})

    def test_the_page_on_npm_links_into_the_repository(self):
        manifest = json.loads(self.prepared("clients/javascript", "package.json"))
        self.assertEqual(manifest["repository"]["url"], REPOSITORY)
