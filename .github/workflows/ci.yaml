name: CI

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    container:
      # Several test tools are unpacked from Debian's packages.
      image: rust:slim-bookworm
      # Docker's seccomp and AppArmor profiles stop bubblewrap. Without --init, nothing reaps orphaned processes.
      options: --privileged --init
      volumes:
      - /usr/local/lib/android:/unused/android
      - /usr/local/.ghcup:/unused/ghcup
      - /usr/share/dotnet:/unused/dotnet
    timeout-minutes: 300
    env:
      CARGO_INCREMENTAL: 0
    steps:
    # A runner guarantees only 14 GB of free disk.
    - run: find /unused -mindepth 2 -delete && df -h .
    # Without Git, the checkout is an archive instead of a repository.
    - run: apt-get update && apt-get install --yes --no-install-recommends git
    - uses: actions/checkout@v5
      with:
        # Tests read the fixtures and sources of earlier releases.
        fetch-depth: 0
        persist-credentials: false
    - uses: actions/setup-go@v6
      with: {go-version: "1.27", cache: false}
    - uses: mamba-org/setup-micromamba@v3
      with: {init-shell: none}
    - run: .ci/prepare test
    - run: sysctl --ignore --write kernel.apparmor_restrict_unprivileged_userns=0
    # It skips the node tests, which need cgroup v1.
    - run: .ci/run --all
