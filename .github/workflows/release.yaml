# Builds and publishes a release from a tag such as v0.6.0. CONTRIBUTING.md has the steps.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  TAG: ${{ github.ref_name }}
  # The repository variable REGISTRY replaces the default, which works only for an owner with a lower-case name.
  REGISTRY: ${{ vars.REGISTRY || format('ghcr.io/{0}', github.repository_owner) }}

jobs:
  mac:
    runs-on: macos-15
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - run: make check-tag dist-cli
    - uses: actions/upload-artifact@v6
      with: {name: mac, path: dist}

  linux:
    needs: mac
    runs-on: ubuntu-24.04
    container:
      # The programs need at least this image's glibc. It also has the keys for the Debian packages of the hub's image.
      image: rust:slim-bookworm
      options: --init
      volumes:
      - /usr/local/lib/android:/unused/android
      - /usr/local/.ghcup:/unused/ghcup
      - /usr/share/dotnet:/unused/dotnet
    timeout-minutes: 360
    permissions:
      contents: write
      packages: write
    steps:
    # A runner guarantees only 14 GB of free disk.
    - run: find /unused -mindepth 2 -delete && df -h .
    # Without Git, the checkout is an archive instead of a repository.
    - run: apt-get update && apt-get install --yes --no-install-recommends git
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: actions/setup-go@v6
      with: {go-version: "1.27", cache: false}
    - uses: mamba-org/setup-micromamba@v3
      with: {init-shell: none}
    - uses: actions/download-artifact@v7
      with: {name: mac, path: dist}
    - run: .ci/prepare dist
    - run: make dist
      env:
        TARGETS: x86_64-unknown-linux-gnu aarch64-unknown-linux-gnu
        SIGNING_KEY: ${{ secrets.COSIGN_KEY && 'env://COSIGN_KEY' || '' }}
        COSIGN_KEY: ${{ secrets.COSIGN_KEY }}
        COSIGN_PASSWORD: ${{ secrets.COSIGN_PASSWORD }}
    - run: make publish
      env:
        GH_TOKEN: ${{ github.token }}
        REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}
        REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
