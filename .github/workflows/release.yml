name: release

on:
  push:
    tags: ['v*']

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    environment: release # it holds the signing key
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # a release is compiled from source, never from what another run left
      # These are the results of the nightly workflow, which must have passed on this commit.
      - uses: actions/cache/restore@v4
        with:
          path: ~/.cache/go-build/conclave
          key: results-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: results-
      - name: Write the signing key
        env:
          KEY: ${{ secrets.CONCLAVE_RELEASE_KEY }}
        run: |
          umask 077
          printenv KEY >"$RUNNER_TEMP/release"
          ssh-keygen -y -f "$RUNNER_TEMP/release" >"$RUNNER_TEMP/release.pub"
      - run: ./scripts/release.sh
        env:
          CONCLAVE_RELEASE_KEY: ${{ runner.temp }}/release
          CONCLAVE_VULNREASON: ${{ vars.CONCLAVE_VULNREASON }}
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file CHANGELOG.md dist/*
        env:
          GH_TOKEN: ${{ github.token }}
