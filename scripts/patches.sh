#!/usr/bin/env bash
# Lists the patch releases that the released programs have not taken, of their direct dependencies. It asks Go's module proxy.
# `go list -u` would show only the newest release, and so hide the fixes for a library that we hold at an older minor version.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# untaken DIRECTORY prints a line for each direct dependency of that module that has a later patch release.
untaken() (
  local direct taken newest
  cd "$1"
  direct=$(go mod edit -print |
    awk '/^\)/ { block = 0 } (block || sub(/^require /, "")) && $2 ~ /^v/ && !/\/\/ indirect/ { print $1 } /^\($/ { block = 1 }') || return
  [ -n "$direct" ] || return 0
  taken=$(go list -m -f '{{if not .Replace}}{{.Path}} {{.Version}}{{end}}' $direct) || return
  [ -n "$taken" ] || return 0
  newest=$(go list -m $(sed 's/ .*/@patch/' <<<"$taken")) || return
  awk -v file="$1/go.mod" '!later { taken[$1] = $2; next } $2 != taken[$1] { print "  " file ":", $1, taken[$1], "->", $2 }' \
    <(echo "$taken") later=1 - <<<"$newest"
)

found=
for module in . cmd/conclave-acme; do
  [ -e $module/go.mod ] || continue
  lines=$(untaken $module) || { echo "The patch releases of the dependencies are unknown; correct the above, and run $0" >&2; exit 1; }
  found+=${lines:+$'\n'$lines}
done
echo "Patch releases of direct dependencies that are not taken:${found:- none}"
