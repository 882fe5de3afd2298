# Keeps the last result of each part, and decides from it which parts are due.
# The committed file tells a new machine what is due. The machine's own is in Go's build cache, where the next fresh clone finds it.
committed=scripts/test/results.txt
own=$(go env GOCACHE)/conclave-results.txt

lines() { { cat "$committed" "$own" 2>/dev/null || true; } | tr -d '\r' | awk 'NF == 6 && /^[a-z]/'; }

# results prints the newest line of each part, except that only a pass with the same seed replaces a failure.
# A date in the future counts as the oldest, so that a wrong clock hides nothing.
results() {
  lines | awk -v now="$(date -u +%FT%TZ)" '$6 > now { $6 = "-" } 1' | LC_ALL=C sort -s -k 6,6 | awk '
    !failed[$1] || $5 == failed[$1] && $3 ~ /passed|FAILED/ { line[$1] = $0; failed[$1] = $3 == "FAILED" ? $5 : "" }
    END { for (name in line) print line[name] }'
}

# look_up PART sets last_* to its last result, hash and breadth to the fingerprint of its present inputs, and state to what follows.
look_up() {
  read -r _ last_hash last_result last_seconds last_seed last_date < <(results | grep "^$1 " || echo "$1 - never 0 1 -")
  read -r hash breadth < <(fingerprint "$1" || echo "unknown 0")
  state=$last_result
  [[ $state != passed || ($hash == "$last_hash" && $hash != unknown) ]] || state=changed
}

# record PART HASH RESULT SECONDS SEED DATE replaces the part's line. CI and the plain quick run leave the checkout unchanged.
record() (
  mkdir -p "${own%/*}"
  exec 9>"$own.lock"
  flock 9
  { echo "# part inputs result seconds seed date"; echo "$*"; results | sed "/^$1 /d"; } | LC_ALL=C sort >"$own.new"
  mv "$own.new" "$own"
  [[ -n ${CI:-} || ${asked[*]:-quick} == quick ]] || grep -E "^(#$(printf '|%s' "${every[@]}")) " "$own" >"$committed"
)

# rank prints "due PART" and "spare PART", the most urgent first. Of the changed parts, those with the fewest inputs come first:
# a change to KMIP is more likely to break a KMIP product than a part that depends on the whole program.
rank() {
  local name
  for name in "${every[@]}"; do
    look_up "$name"
    case $state in
      FAILED) echo "1 $last_seconds due $name" ;;
      changed) echo "2 $breadth due $name" ;;
      passed) [ -n "${row[$name.tier]:-}" ] || echo "4 ${last_date//[^0-9]/} spare $name" ;;
      *) echo "3 $last_seconds due $name" ;;
    esac
  done | sort -s -k 1,1n -k 2,2n | cut -d ' ' -f 3-
}

# list PART… describes them.
list() {
  local name
  for name; do
    look_up "$name"
    printf '  %-15s %-5s %-7s %5d s  %s\n' "$name" "${row[$name.tier]:-}" "$state" "$last_seconds" "${what[$name]}"
  done
}
