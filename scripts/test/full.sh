# The full suite: every part on one commit. Its results are appended to a file, as lines of "PART SEED COMMIT RESULT SECONDS".

results=$(go env GOCACHE)/conclave/results${CONCLAVE_LONG:+-long}.txt # there, another clone can continue the run
commit=$(git rev-parse --verify --quiet HEAD 2>/dev/null) || commit=''
[[ $results == /* ]] || refuse "the tests need Go's build cache: set GOCACHE to an absolute path"
mkdir -p "${results%/*}"
touch "$results"

# unchanged succeeds if the checkout is exactly the commit. Otherwise it says how they differ.
unchanged() {
  local changes
  [ -n "$commit" ] || { echo "This is not a git checkout." >&2; return 1; }
  changes=$(git status --porcelain --untracked-files=normal) || return
  [ -z "$changes" ] || { printf 'These changes are not committed:\n%s\n' "$changes" >&2; return 1; }
  [ "$(git rev-parse HEAD)" = "$commit" ] || { echo "The checkout is no longer at ${commit:0:8}." >&2; return 1; }
}

# representative succeeds if a part would test the commit, and in full. Otherwise it says why not.
representative() {
  local narrowing=' --?(test[.])?(run|skip|short|list|overlay)[= ]'
  [ -z "${CONCLAVE_RELEASES:-}" ] || { echo "CONCLAVE_RELEASES changes what some parts check." >&2; return 1; }
  [[ ! " $(go env GOFLAGS) " =~ $narrowing ]] || { echo "GOFLAGS changes which tests run." >&2; return 1; }
  unchanged
}

# run_and_record PART SEED records the result if it is that of the commit.
run_and_record() {
  if ! representative 2>/dev/null; then
    run "$1" "$2"
    return
  fi
  echo "$1 $2 $commit stopped 0" >>"$results" # this line stands if the run ends in any other way
  run "$1" "$2"
  # A failure counts even if the checkout changed, because the fuzzer saves the failing input there.
  if [ $result = FAILED ] || unchanged 2>/dev/null; then echo "$1 $2 $commit $result $took" >>"$results"; fi
}

# seeds PART prints the seeds with which it must pass. The new seed comes from the commit, so a continued run has the same one.
# A seed that failed stays until it passes, or any later commit would hide the failure.
seeds() {
  echo 1
  [ -n "${row[$1.seeded]:-}" ] || return 0
  echo $((16#${commit:0:7} + 2))
  echo "$seed"
  awk -v part="$1" '
    $1 == part && $4 == "FAILED" { failed[$2] = 1 }
    $1 == part && $4 == "passed" { delete failed[$2] }
    END { for (seed in failed) print seed }' "$results"
}

# standing prints a line for each part and seed: its last result on this commit, or else its last on any commit.
standing() {
  local name
  for name in "${every[@]}"; do seeds "$name" | sort -nu | sed "s/^/$name /"; done | awk -v commit="$commit" '
    !asking && NF == 5 { anywhere[$1, $2] = $0; if ($3 == commit) here[$1, $2] = $0 }
    !asking { next }
    ($1, $2) in here { print here[$1, $2]; next }
    ($1, $2) in anywhere { print anywhere[$1, $2]; next }
    { print $1, $2, "-", "none", 0 }' "$results" asking=1 -
}

# remaining prints PART:SEED for all that has not passed on this commit. What passed on another commit comes last, so that
# the run after a fix first tries the fix and the parts that were not reached.
remaining() {
  standing | awk -v commit="$commit" '
    $4 != "passed" { print $1 ":" $2; next }
    $3 != commit { last = last $1 ":" $2 "\n" }
    END { printf "%s", last }'
}

run_all() {
  local step
  representative || refuse "the full suite tests all of one commit; correct the above, or run parts by name"
  echo "You can interrupt this command, and run it again to continue."
  prepare
  for step in $(remaining); do
    run_and_record "${step%:*}" "${step#*:}"
    unchanged || refuse "the checkout changed while ${step%:*} ran; commit or undo that, and run this command again"
  done
  echo
}

# report fails unless every part has passed on the source in the checkout.
report() {
  local name part_seed at result took left format='%-15s %9s  %-8s %7s  %s\n'
  printf "$format" part seed commit seconds result
  standing | while read -r name part_seed at result took; do
    if [ "$result" = none ]; then result='not started'
    elif [ "$at" != "$commit" ]; then result+=', on another commit'
    elif [ "$result" = passed ] && grep -q "^$name $part_seed $commit FAILED" "$results"; then result+=', after a failure'
    fi
    printf "$format" "$name" "$part_seed" "${at:0:8}" "$took" "$result"
  done
  standing | while read -r name part_seed _ result _; do [ "$result" != FAILED ] || how_to_repeat "$part_seed" "$name"; done
  left=$(remaining | cut -d : -f 1 | sort -u | wc -l)
  echo "$((${#every[@]} - left)) of ${#every[@]} parts have passed on ${commit:0:8}."
  [ "$left" -eq 0 ] || { echo "To run the others: ./scripts/test.sh all"; return 1; }
  unchanged
}
