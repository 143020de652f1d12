"""Runs packaging/publish with the real Cargo, on tiny crates that only our own registry accepts."""

import os
import runpy
import subprocess
import tempfile
import threading
import unittest
from contextlib import chdir
from pathlib import Path

from registry import Registry

ROOT = Path(__file__).parents[2]
SCRIPT = ROOT / "packaging/publish"


class Publishing(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.registry = self.enterContext(Registry())
        threading.Thread(target=self.registry.serve_forever).start()
        self.addCleanup(self.registry.shutdown)
        self.environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("CARGO_")},
            "CARGO_HOME": str(self.folder / "home"),
            "CARGO_REGISTRIES_LOCAL_INDEX": f"sparse+{self.registry.url}/index/",
            "CARGO_REGISTRIES_LOCAL_TOKEN": "test",
            "no_proxy": "127.0.0.1",
        }
        self.write("Cargo.toml", '[workspace]\nresolver = "3"\nmembers = ["crates/*"]\n')
        # The order of the names is the wrong order for publishing.
        self.add_crate("app", needs="lib")
        self.add_crate("lib", needs="wire")
        self.add_crate("wire", more='[dev-dependencies]\napp.path = "../app"\n')
        self.add_crate("tool", publish="false")
        self.assertEqual(self.run_program("cargo", "generate-lockfile", "--offline").returncode, 0)

    def write(self, path, text):
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_text(text)

    def add_crate(self, name, needs=None, publish='["local"]', more=""):
        manifest = f'[package]\nname = "{name}"\nversion = "1.0.0"\nedition = "2024"\n'
        manifest += f'publish = {publish}\nrepository = "{self.registry.url}"\n{more}'
        if needs:
            manifest += f'[dependencies.{needs}]\npath = "../{needs}"\n'
            manifest += 'version = "=1.0.0"\nregistry = "local"\n'
        self.write(f"crates/{name}/Cargo.toml", manifest)
        self.write(f"crates/{name}/src/lib.rs", "")

    def run_program(self, *command):
        return subprocess.run(
            command, cwd=self.folder, env=self.environment, capture_output=True, text=True
        )

    def publish(self):
        return self.run_program(SCRIPT, "--registry", "local")

    def test_it_waits_as_long_as_the_registry_asks_and_a_second_run_finishes_the_job(self):
        self.registry.refusals = {"lib": [429], "app": [403]}
        failed = self.publish()
        self.assertEqual(failed.returncode, 1)
        self.assertIn("does not have the required permissions", failed.stderr)
        self.assertIn("app isn't published", failed.stderr)

        again = self.publish()
        self.assertEqual(again.returncode, 0, again.stderr)
        self.assertIn("2 of 3: lib 1.0.0 was already published", again.stdout)
        self.assertEqual(
            self.registry.uploads,
            [("wire", 200), ("lib", 429), ("lib", 200), ("app", 403), ("app", 200)],
        )

    def test_a_version_that_the_index_does_not_list_yet_counts_as_published(self):
        self.registry.refusals = {"app": [400]}
        result = self.publish()
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn("app 1.0.0 was already published", result.stdout)

    def test_nothing_is_published_while_any_page_would_be_wrong(self):
        self.write("crates/app/src/lib.rs", "//! The crate isn't on crates.io yet.")
        manifest = self.folder / "crates/lib/Cargo.toml"
        manifest.write_text(manifest.read_text().replace("repository", "homepage"))
        result = self.publish()
        self.assertEqual(result.returncode, 1)
        self.assertIn("app/src/lib.rs says", result.stderr)
        self.assertIn("lib/Cargo.toml has no `repository`", result.stderr)
        self.assertEqual(self.registry.uploads, [])


class OurWorkspace(unittest.TestCase):
    def test_its_crates_have_an_order(self):
        """A dev-dependency with a version can close a cycle, which no order could publish."""
        with chdir(ROOT):
            crates = runpy.run_path(str(SCRIPT))["crates_in_order"]()
        folders = [manifest.parent.name for manifest in ROOT.glob("crates/*/Cargo.toml")]
        self.assertCountEqual([crate["name"] for crate in crates], folders)
