# Plays generated months that no earlier run has seen. CONTRIBUTING.md says how to replay a seed.
name: Nightly

on:
  schedule:
  - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  months:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      DROVER_SIM_SEEDS: 2000
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    # Each day has 100,000 seeds of its own: those of 2027-01-31 start at 2027013100000.
    - run: echo "DROVER_SIM_FIRST=$(date -u +%Y%m%d)00000" | tee -a "$GITHUB_ENV"
    - run: cargo test --locked --release -p tests-sim --test sim generated_months -- --nocapture
