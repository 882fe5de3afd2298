#!/usr/bin/env bash
# Fuzzes each fuzz target in or below the given directories for some seconds, and prints every input that fails.
#
#   ./scripts/fuzz.sh vault fsm/warrant    4 seconds for each target; FUZZ_SECONDS chooses another time
#
# Go saves a failing input in the package's testdata/fuzz, where `go test` runs it from then on. Commit it with the fix.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
module=$(go list -m)
[ $# -gt 0 ] || { echo "name the directories to fuzz, such as vault" >&2; exit 2; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
seconds=${FUZZ_SECONDS:-4}

# attempt PACKAGE TARGET SECONDS. The inputs that earlier runs found are kept where `go test -fuzz` keeps them.
attempt() {
  "$work/test" -test.run '^$' -test.fuzz "^$2\$" -test.fuzztime "$3s" -test.fuzzminimizetime 20x \
    -test.fuzzcachedir "$(go env GOCACHE)/fuzz/$1" >"$work/log" 2>&1 && return
  # Go sometimes reports the end of -fuzztime as a failure. That report has nothing but this line.
  [ "$(sed -n '/^--- FAIL/,$p' "$work/log" | sed '1d; /^FAIL$/d; s/^ *//')" = 'context deadline exceeded' ]
}

# generated prints how many inputs the last attempt tried beyond those that it started with.
generated() {
  awk '/now fuzzing/ { split($0, a, "/"); known = a[2] + 0 } /execs: / { all = $5 } END { print (all > known ? all - known : 0) }' "$work/log"
}

# fuzz PACKAGE TARGET. The time includes running the known inputs, so a slow target or a busy machine can need more.
fuzz() {
  local time
  for time in "$seconds" $((4 * seconds)) $((16 * seconds)); do
    if ! attempt "$1" "$2" "$time"; then
      cat "$work/log"
      sed -n 's/^ *Failing input written to //p' "$work/log" | while read -r file; do
        printf 'The failing input, %s:\n' "$PWD/$file"
        cat "$file"
      done
      echo "FAIL  $1 $2"
      return 1
    fi
    ! grep -q 'without coverage guidance' "$work/log" || break
    [ "$(generated)" -eq 0 ] || { echo "ok    $1 $2: $(generated) inputs in $time s"; return; }
  done
  cat "$work/log"
  echo "FAIL  $1 $2: it tried no new input under the guidance of coverage"
  return 1
}

root=$PWD passed=0 failed=0
for dir in $(grep -rl '^func Fuzz' --include='*_test.go' --exclude-dir=testdata "$@" | xargs -r dirname | sort -u); do
  cd "$root/$dir"
  # `go test -fuzz` would compile every dependency again, with coverage counters. Only our own packages get them here.
  go test -c -vet=off -gcflags="$module/...=-d=libfuzzer -dwarf=false" -ldflags=-s -o "$work/test" .
  for target in $("$work/test" -test.list '^Fuzz' | grep '^Fuzz'); do
    if fuzz "$module/${dir#./}" "$target"; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
  done
done
echo "fuzzing: $passed passed, $failed failed"
[ "$failed" -eq 0 ] && [ "$passed" -gt 0 ]
