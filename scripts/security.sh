#!/usr/bin/env bash
# Attacks on approvals and credentials, and what came of them. It takes a minute, needs Go, and stays on loopback. It exits 1 if anything got through.
#
#   1. At each node of a real cluster: forged, replayed, altered and doubled approvals, removed approvers, tokens and sessions after their end, forged logins.
#   2. In the state machine, whose clock a test can set: requests that have expired, and random orders of approvals, vetoes, removals and time.
#   3. Whether a stranger can tell a key that is not there from one that he may not use: by the answer, or by the time that it takes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

log=$(mktemp)
trap 'rm -f "$log"' EXIT

# try TITLE ARGS… runs tests, and prints their counts; all that they said, if they fail or count nothing.
try() {
  echo "== $1"
  shift
  go test -count=1 -v "$@" >"$log" 2>&1 && sed -n 's/^.*_test.go:[0-9]*: \(tried \)/\1/p' "$log" | grep . && return
  cat "$log"
  echo "FAILED"
  exit 1
}

try "three nodes, each in turn" -run '^TestSecurity$' ./cmd/e2e
try "the state machine" -run '^(TestExpiredRequests|TestNothingIsExecutedWithoutItsQuorum)$' ./fsm
try "absent and forbidden" -run '^TestAbsentAndForbiddenLookAlike$' -bench '^BenchmarkAbsentAndForbidden$' -benchtime 10000x ./transport
awk '/^BenchmarkAbsentAndForbidden\/.*absent\/forbidden/ {
    for (i = 2; i <= NF; i++) if ($i == "absent/forbidden") ratio = $(i - 1)
    printf "timed %d of each in turn, %s: the medians are as %.3f to 1\n", $2, $1, ratio
    timed++; if (ratio < 0.95 || ratio > 1.05) bad = 1
  }
  END { if (bad || !timed) { print "FAILED: they differ by more than 5 %"; exit 1 } }' "$log"
echo "nothing got through"
