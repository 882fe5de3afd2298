#!/usr/bin/env bash
# The tests. Without arguments this is the quick run, which needs no git history.
#
#   ./scripts/test.sh [--seed N] [WORD…]    runs the parts that the words choose:
#       quick          the short tests
#       changed        the slow parts whose inputs have changed since they last passed on this machine
#       slice          the slice of the rotation that the commit's hash chooses; slice=N is that one
#       all            every part
#       fuzz, interop  every fuzz target; every product in interop/
#       NAME           that part
#   ./scripts/test.sh plan WORD…            names those parts, and runs nothing
#   ./scripts/test.sh plan -- FILE…         names the slow parts that have one of these files as an input
#   ./scripts/test.sh parts                 describes every part
#
# The seed (default 1) decides the operations of the fault campaigns and the property tests. With CONCLAVE_LONG=1 the parts have their
# long forms, which take hours. The script needs Go. It installs the Debian packages that the tests need, and says so.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. scripts/test/table.sh
. scripts/test/parts.sh
. scripts/test/products.sh
. scripts/test/inputs.sh
. scripts/test/run.sh

usage() { echo "$*" >&2; exit 2; }

seed=${CONCLAVE_SEED:-1} mode=run asked=()
while [ $# -gt 0 ]; do
  case $1 in
    --seed) seed=${2:-}; shift || true ;;
    --seed=*) seed=${1#*=} ;;
    -h | --help) sed -n '2,16s/^# \{0,1\}//p' scripts/test.sh; exit ;;
    parts) mode=plan asked+=(all) ;;
    plan) mode=plan ;;
    --) [ $mode = plan ] || usage "only plan takes files"; mode=files; break ;;
    *) asked+=("$1") ;;
  esac
  shift || true
done
[[ $seed =~ ^[1-9][0-9]{0,17}$ ]] || usage "the seed must be a positive number of at most 18 digits, not '$seed'"
export CONCLAVE_SEED=$seed

if [ $mode = files ]; then
  files=$(for file in "${@:2}"; do
    file=$(realpath -m --relative-to=. -- "$file")
    if [ -d "$file" ]; then find "$file" -type f | sed 's|^\./||'; else echo "$file"; fi
  done)
  for name in "${every[@]}"; do
    inputs=$(inputs_among "$name" <<<"$files")
    [ -z "$inputs" ] || list "$name"
  done
  exit
fi

parts=() unchanged=()
for word in "${asked[@]:-quick}"; do
  [ "$word" != slice ] || word=slice=$(slice_of_commit)
  case $word in
    quick) parts+=($(having tier quick)) ;;
    changed)
      for name in $(having tier changed); do
        if has_passed "$name"; then unchanged+=("$name"); else parts+=("$name"); fi
      done
      ;;
    slice=*)
      [[ ${word#*=} =~ ^[0-9]+$ && -n $(having slice "${word#*=}") ]] || usage "the rotation has the slices 1 to $(slices), not '${word#*=}'"
      echo "slice ${word#*=} of $(slices)" >&2
      parts+=($(having slice "${word#*=}"))
      ;;
    all) parts+=("${every[@]}") ;;
    fuzz) parts+=($(having fuzz '?*')) ;;
    interop) parts+=(modules $(having package 'interop/*')) ;;
    *)
      [[ -n $word && -n ${what[$word]:-} ]] || usage "there is no part $word; ./scripts/test.sh parts lists them"
      parts+=("$word")
      ;;
  esac
done

if [ $mode = plan ]; then
  for name in "${every[@]}"; do ! chosen "$name" || list "$name"; done
else
  run_chosen
fi
