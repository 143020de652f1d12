"""Packs a built `gossiper` and the manual into a wheel for the system that the program is for.

It runs on Linux, macOS, and Windows, and needs Cargo and the Python package `wheel`.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from executable import platform_of
from manual import ROOT, copy_manual
from notices import notices


def write(path: Path, text: str) -> None:
    path.write_bytes(text.encode())


def make_wheel(program: Path, folder: Path, work: Path) -> None:
    platform = platform_of(program)
    manifest = tomllib.loads((ROOT / "Cargo.toml").read_text("utf-8"))
    version = manifest["workspace"]["package"]["version"]
    data, info = (work / f"gossiper_cli-{version}.{kind}" for kind in ("data", "dist-info"))

    script = data / f"scripts/gossiper{platform.program_suffix}"
    script.parent.mkdir(parents=True)
    shutil.copyfile(program, script)
    script.chmod(0o755)
    copy_manual(data / "data/share/doc/gossiper")

    (info / "licenses").mkdir(parents=True)
    for file in ROOT.glob("LICENSE-*"):
        shutil.copyfile(file, info / "licenses" / file.name)
    write(info / "licenses/THIRD-PARTY-LICENSES", notices(platform.rust_target, ["gossiper"]))
    metadata = (ROOT / "packaging/wheel-metadata").read_text("utf-8")
    write(info / "METADATA", metadata.replace("@VERSION@", version))
    tags = "".join(f"Tag: py3-none-{tag}\n" for tag in platform.wheel_tags)
    write(
        info / "WHEEL", f"Wheel-Version: 1.0\nGenerator: gossiper\nRoot-Is-Purelib: false\n{tags}"
    )

    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run([sys.executable, "-m", "wheel", "pack", "--dest-dir", folder, work], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="such as target/release/gossiper")
    parser.add_argument("folder", type=Path, help="the folder that receives the wheel")
    arguments = parser.parse_args()
    if not arguments.program.is_file():
        parser.error(
            f"{arguments.program} is missing: run cargo build --release --package gossiper"
        )
    with tempfile.TemporaryDirectory() as work:
        make_wheel(arguments.program, arguments.folder, Path(work))


if __name__ == "__main__":
    main()
