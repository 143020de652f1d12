"""Reads from a program's file which systems can run the program."""

import re
import struct
import subprocess
from dataclasses import dataclass
from pathlib import Path

# The oldest C library that Rust supports, which is that of the wheels called manylinux2014.
OLDEST_GLIBC = (2, 17)
# These numbers are from elf.h, mach-o/loader.h, and winnt.h.
ELF_MACHINES = {62: "x86_64", 183: "aarch64"}
MACH_O_ARM64 = struct.pack("<II", 0xFEEDFACF, 0x0100000C)
LC_BUILD_VERSION = 0x32
PE_AMD64 = b"PE\0\0" + struct.pack("<H", 0x8664)


@dataclass
class Platform:
    rust_target: str
    wheel_tags: list[str]
    program_suffix: str = ""


def linux(program: Path, cpu: str) -> Platform:
    needs = subprocess.check_output(["readelf", "--version-info", program], text=True)
    versions = [(int(a), int(b)) for a, b in re.findall(r"GLIBC_(\d+)\.(\d+)", needs)]
    major, minor = max([OLDEST_GLIBC, *versions])
    tags = [f"manylinux_{major}_{minor}_{cpu}"]
    # Before version 20.3, pip knows only this name of the same tag.
    if (major, minor) == OLDEST_GLIBC:
        tags.append(f"manylinux2014_{cpu}")
    return Platform(f"{cpu}-unknown-linux-gnu", tags)


def macos(program: Path, content: bytes) -> Platform:
    [commands] = struct.unpack_from("<I", content, 16)
    offset = 32
    for _ in range(commands):
        command, size, _, oldest = struct.unpack_from("<4I", content, offset)
        if command == LC_BUILD_VERSION:
            # pip accepts only major versions, so a program for macOS 13.3 has to claim macOS 14.
            major = (oldest + 0xFFFF) >> 16
            return Platform("aarch64-apple-darwin", [f"macosx_{major}_0_arm64"])
        offset += size
    raise SystemExit(f"{program} doesn't say which macOS it needs: link it with a newer linker")


def platform_of(program: Path) -> Platform:
    content = program.read_bytes()
    elf_machine = int.from_bytes(content[18:20], "little")
    pe_header = int.from_bytes(content[60:64], "little")
    if content.startswith(b"\x7fELF") and elf_machine in ELF_MACHINES:
        return linux(program, ELF_MACHINES[elf_machine])
    if content.startswith(MACH_O_ARM64):
        return macos(program, content)
    if content.startswith(b"MZ") and content.startswith(PE_AMD64, pe_header):
        return Platform("x86_64-pc-windows-msvc", ["win_amd64"], ".exe")
    raise SystemExit(
        f"{program} can't be packaged: name a program for Linux on x86-64 or ARM64, "
        "for macOS on ARM64, or for Windows on x86-64"
    )
