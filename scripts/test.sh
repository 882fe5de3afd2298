#!/usr/bin/env bash
# The tests. Without arguments this is the quick run, which needs no git history.
#
#   ./scripts/test.sh [--seed N] [--budget SECONDS] [WORD…]    runs the parts that the words choose, in that order:
#       quick, gate    the short tests; the other parts that CI always runs. A budget never leaves these out
#       due            the parts that have not passed with their present inputs; interrupt it, and run it again to continue
#       spare          the parts that are not due, beginning with the one that has waited longest
#       fuzz, interop  every fuzz target; every product in interop/
#       all, NAME      every part; that part
#   ./scripts/test.sh plan WORD…            names those parts with their states, and runs nothing
#   ./scripts/test.sh plan -- FILE…         names the parts that have one of these files as an input
#   ./scripts/test.sh parts                 describes every part
#
# The seed (default 1) decides the operations of the fault campaigns and the property tests. With CONCLAVE_LONG=1 the parts have their
# long forms, which take hours. The script needs Go. It installs the Debian packages that the tests need, and says so.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
for file in table parts products inputs results run; do . scripts/test/$file.sh; done

usage() { echo "$*" >&2; exit 2; }
positive() { [[ $2 =~ ^[1-9][0-9]{0,17}$ ]] || usage "the $1 must be a positive number of at most 18 digits, not '$2'"; }

seed=${CONCLAVE_SEED:-} budget='' mode=run asked=() parts=()
while [ $# -gt 0 ]; do
  case $1 in
    --seed | --budget) positive "${1#--}" "${2:-}"; declare "${1#--}=$2"; shift ;;
    --seed=* | --budget=*) set -- '' "${1%%=*}" "${1#*=}" "${@:2}" ;;
    --child) work=$2; perform "$3"; exit ;; # see run
    -h | --help) sed -n '2,15s/^# \{0,1\}//p' scripts/test.sh; exit ;;
    parts) mode=plan asked+=(all) ;;
    plan) mode=plan ;;
    --) [ $mode = plan ] || usage "only plan takes files"; mode=files; break ;;
    *) asked+=("$1") ;;
  esac
  shift
done
positive seed "${seed:-1}"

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

for word in "${asked[@]:-quick}"; do
  case $word in
    quick | gate) parts+=($(having tier "$word")) ;;
    due | spare) ranked=${ranked:-$(rank)}; parts+=($(sed -n "s/^$word //p" <<<"$ranked")) ;;
    all) parts+=("${every[@]}") ;;
    fuzz) parts+=($(having fuzz '?*')) ;;
    interop) parts+=(modules $(having package 'interop/*')) ;;
    *)
      [[ -n $word && -n ${what[$word]:-} ]] || usage "there is no part $word; ./scripts/test.sh parts lists them"
      parts+=("$word")
      ;;
  esac
done
parts=($(printf '%s\n' "${parts[@]}" | awk '!seen[$0]++'))

if [ $mode = plan ]; then list "${parts[@]}"; else run_parts "${parts[@]}"; fi
