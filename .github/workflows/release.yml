name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  dist:
    runs-on: ubuntu-latest
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with: { go-version: stable, cache: false }
      # The runner's user owns the clone, and the container's is root.
      - run: git config --global --add safe.directory "$PWD"
      - run: make dist
      - uses: actions/upload-artifact@v4
        with: { name: dist, path: target/dist }
