# A version tag builds the wheel, the sdist and the images, and attaches them to the run.  It also
# publishes them and the Helm chart if `permit` succeeds: see docs/contributing.md#publish.  No token
# is stored.
name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

jobs:
  permit:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      image: ${{ steps.permit.outputs.image }}
    steps:
      - uses: actions/checkout@v5
      - name: Check the repository's address, and that the tag names the version
        id: permit
        run: |
          image=$(tools/check-publishing "$GITHUB_REF_NAME" \
              --running-in "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY")
          echo "image=$image" >>"$GITHUB_OUTPUT"

  # Each part of `make release-check`, and of its rehearsal, is a job of its own, so that a failed
  # one can be repeated alone.  `applications` and `speed` are left out: on a shared runner, they
  # would measure the neighbors.
  check:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part:
          - release-check PARTS=workflows
          - release-check PARTS=conda
          - release-check PARTS=oldest-zodb
          - release-check PARTS=oldest-python
          - release-check PARTS=newest-python
          - release-check PARTS=sources
          - release-check PARTS=mariadb-11.8
          - release-check PARTS=posix
          - release-check PARTS=plone-downloads
          - release-check PARTS=gate
          - release-check PARTS=simulation
          - release-check PARTS=processes
          - release-check PARTS=other-tests
          - rehearsal PARTS=zeo
          - rehearsal PARTS=install
          - rehearsal PARTS=machines
          - rehearsal PARTS=upgrade
          - rehearsal PARTS=upgrade-one
          - rehearsal PARTS=upgrade-daemons
          - rehearsal PARTS=upgrade-systemd
          - rehearsal PARTS=restore
          - rehearsal PARTS=disaster
          - rehearsal PARTS=lives
          - rehearsal PARTS=mishaps
          - rehearsal PARTS=guide
          - rehearsal PARTS=bare
          - rehearsal PARTS=containers
          - rehearsal PARTS=stack
          - rehearsal PARTS=stack-compose
          - rehearsal PARTS=swarm
          - rehearsal PARTS=kubernetes
          - rehearsal PARTS=kubernetes-move
          - rehearsal PARTS=systemd
          - rehearsal PARTS=zeo-pip
          - rehearsal PARTS=zeo-systemd
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # tests.yml explains this set-up.  The rehearsal's kubelets also need cgroups of their own.
    container:
      image: debian:13
      options: --privileged --init --shm-size 2g --cgroupns host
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
      # Some parts rely on the programs that this installs.
      - run: CI=true make .venv/.installed-test
      - run: make ${{ matrix.part }}

  build:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - run: make dist
      - name: Check that the tag names the package's version
        run: ls "dist/neo_zodb-${GITHUB_REF_NAME#v}.tar.gz"
      - uses: actions/upload-artifact@v6
        with:
          name: neo-${{ github.ref_name }}
          path: dist
          if-no-files-found: error

  build-image:
    needs: check
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      # Runners for arm64 may lack it.
      - run: command -v podman || { sudo apt-get update && sudo apt-get install -y podman; }
      - run: make image
      - name: Check that the image runs, and has the tag's version
        run: test "$(podman run --rm neo neoctl --version)" = "neoctl ${GITHUB_REF_NAME#v}"
      - run: podman save --output neo-image-${{ matrix.architecture }}.tar neo
      - uses: actions/upload-artifact@v6
        with:
          name: neo-image-${{ matrix.architecture }}
          path: neo-image-${{ matrix.architecture }}.tar
          if-no-files-found: error

  # The chart names the published image, so it needs the permit.  The runner has Helm.
  build-chart:
    needs: [permit, check]
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    env:
      IMAGE: ${{ needs.permit.outputs.image }}
    steps:
      - uses: actions/checkout@v5
      - run: tools/package-chart "$IMAGE" chart
      - uses: actions/upload-artifact@v6
        with:
          name: neo-chart
          path: chart
          if-no-files-found: error

  # The jobs that can publish run no code from the checkout.
  publish-image:
    needs: [permit, build, build-image, build-chart]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      packages: write
    env:
      IMAGE: ${{ needs.permit.outputs.image }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: neo-image-*
          merge-multiple: true
      - name: Log in with the token of this job
        env:
          TOKEN: ${{ github.token }}
        run: printenv TOKEN | podman login --username "$GITHUB_ACTOR" --password-stdin "${IMAGE%%/*}"
      # There is no tag `latest`, with which a pull could skip a release.
      - name: Push both architectures under one name
        run: |
          podman manifest create neo
          podman manifest add neo docker-archive:neo-image-amd64.tar
          podman manifest add neo docker-archive:neo-image-arm64.tar
          podman manifest push --all neo "docker://$IMAGE"

  publish-chart:
    needs: [permit, build-chart, publish-image]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: release
    permissions:
      packages: write
    env:
      IMAGE: ${{ needs.permit.outputs.image }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: neo-chart
      - name: Log in with the token of this job
        env:
          TOKEN: ${{ github.token }}
        run: printenv TOKEN | helm registry login --username "$GITHUB_ACTOR" --password-stdin "${IMAGE%%/*}"
      - run: helm push neo-*.tgz "oci://${IMAGE%:*}/charts"

  # This comes last: an image or a chart can be pushed again, but PyPI never accepts a version twice.
  publish-package:
    needs: [permit, build, publish-image, publish-chart]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: release
    permissions:
      id-token: write     # for trusted publishing
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: neo-${{ github.ref_name }}
          path: dist
      - uses: pypa/gh-action-pypi-publish@release/v1
