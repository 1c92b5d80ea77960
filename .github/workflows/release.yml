# The results are attached to the run.  Nothing goes to a package index or a registry.
name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - run: make dist
      - name: Check that the tag names the package's version
        run: ls "dist/neo_zodb-${GITHUB_REF_NAME#v}.tar.gz"
      - run: make image
      - run: podman run --rm neo neoctl --version
      - run: podman save --output dist/neo-image.tar neo
      - uses: actions/upload-artifact@v6
        with:
          name: neo-${{ github.ref_name }}
          path: dist
          if-no-files-found: error
