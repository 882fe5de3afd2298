# Each library gets its own pull request. CONTRIBUTING.md lists the code to recheck when you upgrade one.
# The tools and the foreign programs in scripts/tools and interop/tools are not shipped, and are upgraded by hand.
version: 2
updates:
  - package-ecosystem: gomod
    # The last three modules require the first by its path, so they need go mod tidy whenever its requirements change.
    directories: [/, /cmd/conclave-acme, /interop, /interop/wallets]
    schedule:
      interval: weekly
    ignore:
      - dependency-name: github.com/hashicorp/raft # package cluster depends on the internals of v1.7.3
      - dependency-name: github.com/conclave-vault/*
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
