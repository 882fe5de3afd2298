#!/usr/bin/env bash
# The tests. Without arguments it does the quick run, which takes five minutes of two cores and needs no git history.
#
#   ./scripts/test.sh                   the quick run
#   ./scripts/test.sh changed [REV]     the quick run, and the slow parts that the change since REV touches (default: the last day of work)
#   ./scripts/test.sh slow [REV]        only those slow parts; CI runs this after the quick run
#   ./scripts/test.sh plan [REV]        names those slow parts, and runs nothing
#   ./scripts/test.sh plan -- FILE…     the same for a change of these files
#   ./scripts/test.sh all               everything, also the products that are too heavy for CI
#   ./scripts/test.sh race e2e          only these parts; `interop` stands for the products in interop/
#   ./scripts/test.sh parts             describes every part
#
# With CONCLAVE_LONG=1 the parts have their long forms, which take hours. The script needs Go. It calls scripts/packages.sh, which
# installs the Debian packages that the tests need, and says so. Where a Docker engine answers, the cluster is tested in containers too.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. scripts/test/parts.sh
. scripts/test/products.sh
. scripts/test/changes.sh
. scripts/test/run.sh

every=("${quick[@]}" "${slow[@]}" "${products[@]}")
parts=()       # what runs
raced=''       # the packages of the part "race", one a line; all, if it is empty
linted=()      # the modules of the part "lint"; all, if it is empty
after_quick='' # set if the slow parts follow a quick run, which they need not repeat

choose_named() {
  local part name
  for part; do
    if [ "$part" = interop ]; then
      parts+=(modules)
      for name in "${products[@]}"; do
        [[ ${row[$name.package]} != interop/* || -n ${row[$name.only]:-} ]] || parts+=("$name")
      done
    elif [[ -n $part && -n ${what[$part]:-} ]]; then
      parts+=("$part")
    else
      { echo "there is no part $part; there are:"; list "${every[@]}"; } >&2
      exit 2
    fi
  done
}

case ${1:-} in
  '') parts=("${quick[@]}") ;;
  changed) parts=("${quick[@]}") after_quick=1; choose_since "${2:-}" ;;
  slow) after_quick=1; choose_since "${2:-}" ;;
  plan)
    if [ "${2:-}" = -- ]; then choose_for "$(printf '%s\n' "${@:3}")"; else choose_since "${2:-}"; fi
    for part in "${every[@]}"; do ! chosen "$part" || list "$part"; done
    exit
    ;;
  all) parts=(format "${slow[@]}" "${products[@]}") ;; # these have the full forms of the quick parts
  parts) list "${every[@]}"; exit ;;
  *) choose_named "$@" ;;
esac
run_chosen
