name: nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility checks build the releases
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      # The suite can outlast a job. The next run continues from the saved results.
      - uses: actions/cache/restore@v4
        with:
          path: ~/.cache/go-build/conclave
          key: results-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: results-
      # The tests of full disks need user namespaces, which Ubuntu restricts.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: ./scripts/test.sh --seed "$GITHUB_RUN_NUMBER" all
        timeout-minutes: 345
      - uses: actions/cache/save@v4
        if: always()
        with:
          path: ~/.cache/go-build/conclave
          key: results-${{ github.run_id }}-${{ github.run_attempt }}
