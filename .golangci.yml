# scripts/lint.sh runs this configuration on the code that is new since its baseline.
version: "2"
run:
  build-tags: [docs]
  allow-parallel-runners: true # several checkouts may be checked at the same time
linters:
  default: standard
  enable: [lll, misspell] # misspell has no locale, so it accepts British spelling
  settings:
    lll:
      line-length: 140
      tab-width: 1
  exclusions:
    generated: strict
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false
