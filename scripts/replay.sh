#!/usr/bin/env bash
# Compares the state machine of this checkout with that of the release. Each build runs the tests of its own fsm package, the property
# tests among them, and records every entry that they apply at the release's feature level. It then adds random sequences that mix the
# commands of all tests. The other build replays the transcript: result, events and digest must be equal after every entry, and each
# build must restore the other's snapshots.
#
#   ./scripts/replay.sh               compare; REPLAY_SEED chooses other sequences, CONCLAVE_LONG=1 ten times as many
#   ./scripts/replay.sh corpus FILE   have the release write a corpus of entries, see fsm/testdata/replay/README.md
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

release=1f413370ace671aa45f112406399bd0fd68debbe
level=1
seed=${REPLAY_SEED:-1}
checks=600 mixed=600 # rapid runs a fifth of the checks, because the tests run with -short
[ -z "${CONCLAVE_LONG:-}" ] || checks=6000 mixed=6000

# These tests measure, or search through millions of states.
skip='^(TestReplayOfAnotherBuild|TestNoWayRoundAStop|TestLimitOfRequests|TestReleased.*)$'

git cat-file -e "$release^{commit}" 2>/dev/null ||
  { echo "the git history lacks release ${release:0:8}; use a full clone, or run: git fetch --unshallow" >&2; exit 1; }

work=$PWD/.cache/replay
rm -rf "$work"
mkdir -p "$work/released" "$work/current"
git archive "$release" fsm cluster go.mod go.sum | tar -x -C "$work/released"
cp -R fsm cluster go.mod go.sum "$work/current"

# build SIDE compiles the tests of that copy with the recorder. See fsm/testdata/replay/observe.go.
build() {
  cp fsm/transcript_test.go fsm/testdata/replay/*.go "$work/$1/fsm"
  sed -i -E 's/^func \(m \*Machine\) (Apply|ApplyAlone)\(/func (m *Machine) unobserved\1(/' "$work/$1/fsm/machine.go"
  sed -i '/t\.Skip("slow/d' "$work/$1"/fsm/*_test.go # -short only shortens the property tests here; $skip says what is left out
  (cd "$work/$1" && go test -vet=off -c -o fsm.test ./fsm)
}

# run SIDE FLAG...
run() { (cd "$work/$1/fsm" && ../fsm.test -test.timeout 1h "${@:2}"); }

# record SIDE FILE FLAG...: the tests must pass, or they would have stopped short of what they are meant to reach.
record() {
  run "$1" -test.short -test.skip "$skip" -rapid.seed "$seed" -rapid.checks "$checks" -rapid.nofailfile \
    -record "$2" -record.level "$level" -record.seed "$seed" "${@:3}"
}

if [ "${1:-}" = corpus ]; then
  file=$(realpath -m "${2:?name the file to write}")
  [ ! -e "$file" ] || { echo "$file exists, and a corpus is never regenerated" >&2; exit 1; }
  build released
  record released "$file" -record.corpus
  exit
fi

# compare WRITER READER FLAG...
compare() {
  local code=0
  record "$1" "$work/$1.cbor.gz" -record.mixed "$mixed" || code=1
  run "$2" -test.run '^TestReplayOfAnotherBuild$' -replay "$work/$1.cbor.gz" "${@:3}" || code=1
  return $code
}

build released
build current
code=0
compare released current >"$work/forward.log" 2>&1 &
compare current released -replay.later >"$work/backward.log" 2>&1 || code=1
wait $! || code=1
echo "written by ${release:0:8}, replayed by this checkout (seed $seed):"
cat "$work/forward.log"
echo "written by this checkout, replayed by ${release:0:8} (seed $seed):"
cat "$work/backward.log"
exit $code
