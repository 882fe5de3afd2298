# The results, which gate.sh judges. They are lines of "PART SEED SOURCE RESULT SECONDS TIME", and the seed of a long form ends in L.
# A run appends to this machine's file. The command record copies what still matters to the tracked file, for other machines.

results=$(go env GOCACHE)/conclave/results.txt # there, another clone can continue the run
tracked=test-results.txt
[[ $results == /* ]] || refuse "the tests need Go's build cache: set GOCACHE to an absolute path"
mkdir -p "${results%/*}"
touch "$results"

# sources reads the hashes of git's trees, and prints the SOURCE of each: the start of the hash that it would have without the tracked
# file. Commits that differ only in that file therefore share their results. The file is at the top of the checkout, so that three
# processes can do this for the whole history. The new trees stay out of the repository, which may belong to another user than root.
sources() (
  objects=$(mktemp -d)
  trap 'rm -rf "$objects"' EXIT
  sed "s/^/$(git hash-object -t tree /dev/null) /" | git diff-tree --stdin |
    awk -F '\t' -v tracked="$tracked" '
      !/^:/ { if (NR > 1) print ""; next }
      $2 != tracked { split($1, f, " "); print f[2], (f[2] == "040000" ? "tree" : f[2] == "160000" ? "commit" : "blob"), f[4] "\t" $2 }
      END { if (NR) print "" }' |
    GIT_OBJECT_DIRECTORY=$objects git mktree --batch --missing | cut -c -12
)

source_of_head() { local tree; tree=$(git rev-parse --verify --quiet 'HEAD^{tree}' 2>/dev/null) && sources <<<"$tree"; }
tested=$(source_of_head) || tested=''

# known_results prints the results of both files, oldest first. Of two with the same time, the failure counts as the later one.
known_results() {
  { [ ! -e $tracked ] || cat $tracked; echo; cat "$results"; } | awk '!/^#/ && NF >= 6 && !seen[$0]++' | LC_ALL=C sort -k 6,6 -k 4,4r
}

# unchanged succeeds if the checkout is exactly the commit, apart from the tracked results. Otherwise it says how they differ.
unchanged() {
  local changes
  [ -n "$tested" ] || { echo "This is not a git checkout." >&2; return 1; }
  changes=$(git status --porcelain --untracked-files=normal -- ":(top,exclude)$tracked") || return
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

# note_result PART SEED RESULT SECONDS. The time orders the results, so it is later than that of the part's known results, whatever the
# clock says. Otherwise a pass on a machine whose clock is ahead would hide the failure that follows it.
note_result() {
  local now last
  now=$(date +%s%3N)
  last=$(known_results | awk -v part="$1" '$1 == part { time = $6 } END { print time }')
  last=$(date -d "${last:-@0}" +%s%3N 2>/dev/null) || last=0
  ((now > 10#$last)) || now=$((last + 1))
  echo "$1 $2${CONCLAVE_LONG:+L} $tested $3 $4 $(date -u -d "@${now%???}.${now: -3}" +%FT%T.%3NZ)" >>"$results"
}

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
