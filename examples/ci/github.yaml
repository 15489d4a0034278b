# Save as .github/workflows/drover.yaml; docs/guides/live-plans.md has the set-up.
name: Drover
on: pull_request
permissions: {contents: read}
jobs:
  plan:
    # A runner that reaches the hub, and has drover and the hub's versions of Helm and Kustomize.
    # Use a self-hosted one only in a private repository.
    runs-on: [self-hosted, drover]
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      # HEAD is the merge commit. A re-run keeps it, while the base branch may have moved on.
      - run: drover plan --live --against HEAD^1 -o markdown >> "$GITHUB_STEP_SUMMARY"
        env:
          DROVER_CONTEXT: ci.json
          DROVER_API_TOKEN: ${{ secrets.DROVER_API_TOKEN }}
