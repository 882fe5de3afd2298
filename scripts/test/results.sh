# This machine's results, which gate.sh judges. They are appended to a file, as lines of "PART SEED SOURCE RESULT SECONDS TIME".
# SOURCE is the start of the hash of git's tree, so commits with the same files share their results. The seed of a long form ends in L.

results=$(go env GOCACHE)/conclave/results.txt # there, another clone can continue the run
source_of_head() { git rev-parse --verify --quiet 'HEAD^{tree}' 2>/dev/null | cut -c -12; }
tested=$(source_of_head) || tested=''
[[ $results == /* ]] || refuse "the tests need Go's build cache: set GOCACHE to an absolute path"
mkdir -p "${results%/*}"
touch "$results"

# unchanged succeeds if the checkout is exactly the commit. Otherwise it says how they differ.
unchanged() {
  local changes
  [ -n "$tested" ] || { echo "This is not a git checkout." >&2; return 1; }
  changes=$(git status --porcelain --untracked-files=normal) || return
  [ -z "$changes" ] || { printf 'These changes are not committed:\n%s\n' "$changes" >&2; return 1; }
  [ "$(source_of_head)" = "$tested" ] || { echo "The checkout has moved to a commit with other files." >&2; return 1; }
}

# representative succeeds if a part would test the commit, and in full. Otherwise it says why not.
representative() {
  local narrowing=' --?(test[.])?(run|skip|short|list|overlay)[= ]'
  [ -z "${CONCLAVE_RELEASES:-}" ] || { echo "CONCLAVE_RELEASES changes what some parts check." >&2; return 1; }
  [[ ! " $(go env GOFLAGS) " =~ $narrowing ]] || { echo "GOFLAGS changes which tests run." >&2; return 1; }
  unchanged
}

# note_result PART SEED RESULT SECONDS. The time tells two runs with the same result apart.
note_result() { echo "$1 $2${CONCLAVE_LONG:+L} $tested $3 $4 $(date -u +%FT%T.%3NZ)" >>"$results"; }

# run_and_record PART SEED records the result if it is that of the commit.
run_and_record() {
  if ! representative 2>/dev/null; then
    run "$1" "$2"
    return
  fi
  note_result "$1" "$2" stopped 0 # this line stands if the run ends in any other way
  run "$1" "$2"
  # A failure counts even if the checkout changed, because the fuzzer saves the failing input there.
  if [ $result = FAILED ] || unchanged 2>/dev/null; then note_result "$1" "$2" $result $took; fi
}
