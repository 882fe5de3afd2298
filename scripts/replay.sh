#!/usr/bin/env bash
# Compares the state machine of this checkout with that of the newest release, or with CONCLAVE_RELEASES=older of each earlier one.
# Each build runs the tests of its own fsm package, the property tests among them, and records every entry that they apply up to the
# release's feature level. It then adds random sequences that mix the commands of all tests. The other build replays the transcript:
# result, events and digest must be equal after every entry, and each build must restore the other's snapshots.
#
#   ./scripts/replay.sh               compare; CONCLAVE_SEED chooses other sequences, CONCLAVE_LONG=1 many more, from more tests
#   ./scripts/replay.sh corpus FILE   have the newest release write a corpus of entries, see fsm/testdata/replay/README.md
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. scripts/test/released.sh

seed=${CONCLAVE_SEED:-1}

# These tests measure, or search through millions of states.
skip='TestReplayOfAnotherBuild|TestNoWayRoundAStop|TestLimitOfRequests|TestTheExhaustiveCheckFindsTheJobsThatOverruledAPerson'
# This one falsifies counters that no snapshot holds, so no build can replay its entries.
skip+='|TestNoFullTableStopsAWayOut'
# These apply the same few commands many thousand times, and take longer than all others together.
repetitive='TestNothingRevokedComesBack|TestOnlyAResumptionGivesAUseBack|TestAGrantEndsWithItsCertificate|TestOneIdentityLeavesRoomForOthers'
repetitive+='|TestOnlyTheLastUrgentRequestsAreRemembered|TestMoreRestrictionsThanTheTableHolds|TestAThiefWhoIsShutOutKeepsNoPlaces'
repetitive+='|TestEverySequenceKeepsWhatIsNeededAndDestroysTheRest'

# rapid runs a fifth of the checks, because the tests run with -short.
if [ "${1:-}" = corpus ]; then
  checks=600
elif [ -n "${CONCLAVE_LONG:-}" ]; then
  checks=6000 mixed=6000
else
  checks=100 mixed=600 skip+="|$repetitive"
fi

# The paths are the same in every run, so that Go's build cache recognises the packages.
work=$PWD/.cache/replay

# build SIDE SOURCE compiles the tests of a copy of the source with the recorder. See fsm/testdata/replay/observe.go.
build() {
  rm -rf "${work:?}/$1"
  mkdir -p "$work/$1"
  cp -R "$2"/{fsm,cluster,go.mod,go.sum} "$work/$1"
  [ ! -d "$2/internal" ] || cp -R "$2/internal" "$work/$1" # releases before 0.5 have none
  cp fsm/transcript_test.go fsm/testdata/replay/*.go "$work/$1/fsm"
  rm -f "$work/$1/fsm/released_test.go" # it would only record the corpora again
  rm -f "$work/$1"/fsm/{damagecampaign,replay,replay_*,urgency}_test.go # they need packages that the copy lacks
  rm -f "$work/$1/fsm/main_test.go" # the recorder has a TestMain of its own
  sed -i -E 's/^func \(m \*Machine\) (Apply|ApplyAlone)\(/func (m *Machine) unobserved\1(/' "$work/$1/fsm/machine.go"
  sed -i '/t\.Skip("slow/d' "$work/$1"/fsm/*_test.go # -short only shortens the property tests here; $skip says what is left out
  (cd "$work/$1" && go test -vet=off -c -o fsm.test ./fsm)
}

build_release() {
  local source
  source=$(released_source "$commit")
  build "$number" "$source"
}

# run SIDE FLAG...
run() { (cd "$work/$1/fsm" && GOGC=400 ../fsm.test -test.timeout 1h "${@:2}"); }

# record SIDE FILE FLAG...: the tests must pass, or they would have stopped short of what they are meant to reach.
record() {
  run "$1" -test.short -test.skip "^($skip)\$" -rapid.seed "$seed" -rapid.checks "$checks" -rapid.nofailfile \
    -record "$2" -record.level "$level" -record.seed "$seed" "${@:3}"
}

if [ "${1:-}" = corpus ]; then
  file=$(realpath -m "${2:?name the file to write}")
  [ ! -e "$file" ] || { echo "$file exists, and a corpus is never regenerated" >&2; exit 1; }
  read -r number commit level < <(newest_release)
  build_release
  mkdir -p "${file%/*}"
  record "$number" "$file" -record.corpus
  exit
fi

# compare WRITER READER FLAG...
compare() {
  local code=0
  record "$1" "$work/$1/transcript.cbor.gz" -record.mixed "$mixed" || code=1
  run "$2" -test.run '^TestReplayOfAnotherBuild$' -replay "$work/$1/transcript.cbor.gz" "${@:3}" || code=1
  return $code
}

releases=$(compared_releases)
build current .
code=0
while read -r -u 3 number commit level; do
  build_release
  compare "$number" current >"$work/forward.log" 2>&1 &
  compare current "$number" -replay.later >"$work/backward.log" 2>&1 || code=1
  wait $! || code=1
  echo "written by $number, replayed by this checkout (CONCLAVE_SEED=$seed):"
  cat "$work/forward.log"
  echo "written by this checkout, replayed by $number (CONCLAVE_SEED=$seed):"
  cat "$work/backward.log"
done 3<<<"$releases"
exit $code
