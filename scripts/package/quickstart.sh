#!/usr/bin/env bash
# Runs the quick start with an installed program, as a new user: in an empty home, with nothing from a checkout or from this environment.
set -euo pipefail
program=$(realpath "$1")
page=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../docs/start/quick-start.md")
dir=$(mktemp -d)
pid=
trap '[ -z "$pid" ] || { kill "$pid" && wait "$pid"; } || true; rm -rf "$dir"' EXIT
cd "$dir"
die() { echo "quick start with $program: $*" >&2; exit 1; }
user=(env -i "HOME=$dir" "PATH=$(dirname "$program"):/usr/bin:/bin")

"${user[@]}" conclave help quick-start >help
grep -q 'conclave key create' help || die "the program lacks the manual"

: >out
"${user[@]}" conclave dev >out 2>log &
pid=$! SECONDS=0
until grep -q 'conclave dev: ready' out; do
  kill -0 "$pid" && [ $SECONDS -lt 180 ] || die "the cluster did not start: $(tail log)"
  sleep 0.1
done

# The page's commands, without the blocks that are marked as not run, and with the exit codes that it promises.
awk '/^```/ { open = !open; run = open && /^```(sh)?$/ && last !~ /^<!-- not run/; next } { last = $0 } run' "$page" |
  sed -E 's/^(.*)# fails with exit code ([0-9]+)$/code=0; \1 || code=$?; test $code = \2/' >steps
echo 'cmp "$(command -v conclave)" "$1"' >>steps # env.sh puts a copy on the PATH
"${user[@]}" bash -ex -o pipefail steps "$program" >output 2>trace </dev/null || die "$(tail trace)"
grep -qx 'Verified OK' output && grep -qx hello output || die "the output is not what the page promises: $(cat output)"
echo "quick start with $program: ok"
