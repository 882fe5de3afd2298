#!/usr/bin/env bash
# The tests. Without arguments this is the quick run, which needs no git history.
#
#   ./scripts/test.sh [--seed N] WORD…   runs the parts that the words choose, in that order:
#       NAME                             that part
#       quick, fuzz, interop, seeded     the quick run; every fuzz target; every product in interop/; every part that takes a seed
#   ./scripts/test.sh all                runs all that the release gate still needs; interrupt it, and run it again to continue
#   ./scripts/test.sh report             shows the results and the dependencies' patch releases, and fails unless the gate is passed
#   ./scripts/test.sh record             adds this machine's results to test-results.txt; commit that file with your next change
#   ./scripts/test.sh parts              describes every part
#
# The seed (default 1) decides the operations of the fault campaigns and the property tests. With CONCLAVE_LONG=1 the parts have their
# long forms, which take hours. The script needs Go. It installs the Debian packages that the tests need, and says so.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
refuse() { echo "$*" >&2; exit 2; }
for file in table parts products run results gate; do . scripts/test/$file.sh; done

seed=${CONCLAVE_SEED:-1}
asked=()
while [ $# -gt 0 ]; do
  case $1 in
    --seed) seed=${2:-}; [ $# -eq 1 ] || shift ;;
    --seed=*) seed=${1#*=} ;;
    --child) work=$2; perform "$3"; exit ;; # see run
    -h | --help) sed -n '2,13s/^# \{0,1\}//p' scripts/test.sh; exit ;;
    *) asked+=("$1") ;;
  esac
  shift
done
[[ $seed =~ ^[1-9][0-9]{0,17}$ ]] || refuse "the seed must be a positive number of at most 18 digits, not '$seed'"

case ${asked[*]:-} in
  all) run_all; trap 'show_failures; rm -rf "$work"' EXIT; report; exit ;;
  report) report; exit ;;
  record) record; exit ;;
  parts) for name in "${every[@]}"; do printf '%-15s  %s\n' "$name" "${what[$name]}"; done; exit ;;
esac

parts=()
for word in "${asked[@]:-quick}"; do
  case $word in
    all | report | record | parts) refuse "$word cannot be combined with other words" ;;
    quick) parts+=("${quick[@]}") ;;
    fuzz) parts+=($(having fuzz '?*')) ;;
    seeded) parts+=($(having seeded yes)) ;;
    interop) parts+=(modules $(having package 'interop/*')) ;;
    *)
      [[ -n $word && -n ${what[$word]:-} ]] || refuse "there is no part $word; ./scripts/test.sh parts lists them"
      parts+=("$word")
      ;;
  esac
done
run_parts $(printf '%s\n' "${parts[@]}" | awk '!seen[$0]++')
