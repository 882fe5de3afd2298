#!/usr/bin/env bash
# Runs golangci-lint (.golangci.yml) on the Go lines that are new since the baseline, committed or not, tests included.
# Renamed files and moved blocks of lines are not new.
#
#   ./scripts/lint.sh             every module
#   ./scripts/lint.sh . interop   only the modules in these directories
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Release 1.0.0-rc.2. Move the baseline to a later commit that has passed this check, because each package with new lines costs time.
baseline=4eafce4a728ddba3018b971b0079f13e4061de31
git cat-file -e "$baseline^{commit}" 2>/dev/null ||
  { echo "this check needs commit ${baseline:0:8} from the git history; use a full clone, or run git fetch --unshallow" >&2; exit 1; }

root=$PWD
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# new_lines prints a patch that adds the new lines and has moved lines as context. Git tells the two apart only by colour.
# A temporary index makes it see untracked files, also as the targets of renames.
new_lines() (
  export GIT_INDEX_FILE=$work/index
  git read-tree HEAD
  git add --intent-to-add -- '*.go'
  git -c core.quotePath=false -c color.diff.newMoved=blue diff --no-ext-diff --src-prefix=a/ --dst-prefix=b/ --unified=0 \
    --find-renames -l0 --color=always --color-moved=blocks --color-moved-ws=ignore-all-space "$baseline" -- '*.go' ':!*/testdata/*' |
    sed -E 's/^\x1b\[34m\+/ /; s/\x1b\[[0-9;]*m//g'
)

# module_of DIRECTORY prints the directory of its module.
module_of() { if [ -f "$1/go.mod" ]; then echo "$1"; else module_of "$(dirname "$1")"; fi; }

# lint MODULE DIRECTORY…: golangci-lint expects the paths of a patch to be relative to the module.
lint() (
  cd "$1"
  local prefix=${1#.} packages
  sed -E "s|^\+\+\+ b/${prefix:+$prefix/}|+++ b/|; t; s|^\+\+\+ b/|+++ b/../|" "$work/new.patch" >"$work/module.patch"
  packages=$(go list -e -tags docs -f '{{if or .GoFiles .CgoFiles .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}' "${@:2}")
  [ -z "$packages" ] || xargs -d '\n' "$linter" run --config "$root/.golangci.yml" --new-from-patch "$work/module.patch" <<<"$packages"
)

for module; do
  [ -f "$module/go.mod" ] || { echo "$module is not the directory of a Go module" >&2; exit 2; }
done
new_lines >"$work/new.patch"
# The linter keeps its cache in the user's cache directory. This version stores relative paths there, so clones can share it.
linter=$(go tool -n -modfile=scripts/tools/golangci-lint/go.mod golangci-lint)

# Only packages with new lines are loaded: the dependencies of some tests in interop take minutes. A changed import path
# alone does not count, or moving a package would load all of its users.
declare -A directories
while read -r directory; do
  directories[$(module_of "$directory")]+=$root/$directory$'\n'
done < <(awk '/^\+\+\+ b\// { file = substr($2, 3); next } /^\+\t"[^"]*"$/ { next } /^\+/ { print file }' "$work/new.patch" |
  uniq | xargs -r dirname | sort -u)

code=0
[ $# -gt 0 ] || set -- "${!directories[@]}"
for module; do
  module=$(realpath --relative-to=. "$module")
  mapfile -t new < <(printf %s "${directories[$module]:-}")
  echo "module $module: ${#new[@]} packages have new lines since ${baseline:0:8}"
  [ ${#new[@]} -eq 0 ] || lint "$module" "${new[@]}" || code=1
done
exit $code
