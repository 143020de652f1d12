# Runs the tests, and builds the workbench's wheel on each system. It publishes nothing, and uses no secret.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

env:
  # The manifests require this Rust. A newer Clippy could fail a change that has nothing to do with its lints.
  RUSTUP_TOOLCHAIN: "1.100.1"
  CARGO_INCREMENTAL: "0"

jobs:
  gate:
    name: All checks, on Linux
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests build the latest release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - name: Install Rust and micromamba
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
          "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/conda" --override-channels --channel conda-forge micromamba
          sudo ln -s "$RUNNER_TEMP/conda/bin/micromamba" /usr/local/bin
      - name: Run the checks as root, which namespaces and containers need
        # In a user namespace, root has no privileges over the runner's files.
        run: |
          chmod o+x "$HOME"
          sudo --preserve-env env "PATH=$PATH" bash .ci/run --all

  wheel:
    name: The workbench, for ${{ matrix.target }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          # Zig links against glibc 2.17. Otherwise, the wheel would need a Linux as new as the runner's.
          - runner: ubuntu-24.04
            target: x86_64-unknown-linux-gnu
            glibc: "2.17"
          - runner: ubuntu-24.04-arm
            target: aarch64-unknown-linux-gnu
            glibc: "2.17"
          - runner: macos-15
            target: aarch64-apple-darwin
          # A student's Windows may lack the DLLs of Visual C++, so the program includes their code.
          - runner: windows-2025
            target: x86_64-pc-windows-msvc
            rustflags: -Ctarget-feature=+crt-static
            suffix: .exe
    env:
      TARGET: ${{ matrix.target }}
      # The wheel for macOS has this version in its name, as it does when packaging/build makes it.
      MACOSX_DEPLOYMENT_TARGET: "13.0"
    steps:
      - name: Keep symbolic links, through which the tests share files
        run: git config --global core.symlinks true
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - name: Install Rust and the tools for packaging
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
          python -m pip install --constraint packaging/requirements.txt wheel
      - name: Build the workbench
        env:
          GLIBC: ${{ matrix.glibc }}
          RUSTFLAGS: -Cstrip=symbols ${{ matrix.rustflags }}
        run: |
          if [ -n "$GLIBC" ]; then
            python -m pip install --requirement packaging/requirements.txt
            cargo zigbuild --locked --release --package gossiper --target "$TARGET.$GLIBC"
          else
            cargo build --locked --release --package gossiper --target "$TARGET"
          fi
      - name: Make the wheel
        run: python packaging/make_wheel.py "target/$TARGET/release/gossiper${{ matrix.suffix }}" target/wheel
      - name: Install the wheel in an empty folder, and use it
        run: python .ci/wheel target/wheel
      - name: Run the workbench's tests
        if: runner.os != 'Windows'
        run: cargo test --locked --no-fail-fast
      - name: Run the tests of child processes, and a student's first hour
        if: runner.os == 'Windows'
        run: |
          cargo test --locked --package gossiper-lab --test testbed
          PATH=$PWD/target/$TARGET/release:$PATH python crates/gossiper/tests/windows/first_hour.py
      - name: Attach the wheel to this run
        uses: actions/upload-artifact@v6
        with:
          name: wheel-${{ matrix.target }}
          path: target/wheel/*.whl
          if-no-files-found: error
          retention-days: 7
