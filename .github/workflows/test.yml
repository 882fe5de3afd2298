name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      # The tests install packages of Debian 12 that Ubuntu lacks. This image has git, without which the checkout has no history.
      image: buildpack-deps:bookworm
      # The tests mount file systems and make networks in user namespaces, which Docker's defaults and Ubuntu's AppArmor refuse.
      # The init process reaps the servers whose parents a test has killed.
      options: --privileged --init
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility checks build the releases
      # The runner's user owns the checkout, so git would refuse it to the container's root. Tests set their own HOME.
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - uses: actions/cache/restore@v4
        with:
          path: |
            ~/.cache/go-build
            ~/.cache/golangci-lint
            ~/go/pkg/mod
          key: go-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: go-
      - run: ./.ci/run
      - uses: actions/cache/save@v4
        if: always()
        with:
          path: |
            ~/.cache/go-build
            ~/.cache/golangci-lint
            ~/go/pkg/mod
          key: go-${{ github.run_id }}-${{ github.run_attempt }}
