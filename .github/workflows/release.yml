# The results are attached to the run.  Nothing goes to a package index or a registry.
name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # tests.yml explains this set-up.
    container:
      image: debian:12
      options: --privileged --init --shm-size 2g
    steps:
      - run: apt-get update
      - run: apt-get install -y --no-install-recommends ca-certificates git make python3-venv
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: make release-check

  build:
    needs: check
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
