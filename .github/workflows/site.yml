# Publishes the workbench's page to GitHub Pages, and only when a person starts it.
# In the repository's settings, the source of Pages must be "GitHub Actions".
name: Publish the site

on: workflow_dispatch

permissions:
  contents: read

concurrency: pages

env:
  RUSTUP_TOOLCHAIN: "1.100.1"

jobs:
  build:
    name: Build and test the site
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target wasm32-wasip1
      - run: .ci/site build test
        env:
          # Ubuntu's AppArmor allows a sandbox for this browser, but not for the runner's Chromium.
          CHROMIUM: google-chrome
      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/site/public

  publish:
    name: Publish the site
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
