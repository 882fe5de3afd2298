#!/usr/bin/env bash
# Fails if the gRPC API breaks a program that was written against the newest release. Additions pass.
#
# A break is whatever `buf breaking` (the rules in buf.yaml) calls incompatible, except for the removal of a field that
# api-exceptions.txt lists as MESSAGE.FIELD. Name each of those in the changelog. Empty the list when you freeze a release.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. scripts/test/released.sh
. scripts/test/googleapis.sh

read -r number commit _ < <(newest_release)
source=$(released_source "$commit")
buf=$(go tool -n -modfile=scripts/tools/buf/go.mod buf)
work=$(mktemp -d -t conclave-api-XXXXXX)
trap 'rm -rf "$work"' EXIT

# describe SOURCE NAME writes the API of a source tree to $work/NAME.binpb.
describe() (
  cd "$1"
  copy_googleapis .
  "$buf" build --path transport --output "$work/$2.binpb"
)

describe . current
describe "$source" released
# buf exits with 100 when it has found something. Its own exceptions cover a whole file or rule, so its findings are filtered here.
"$buf" breaking "$work/current.binpb" --against "$work/released.binpb" --config buf.yaml >"$work/found" || [ $? -eq 100 ]
sed -E 's/(.*)\.(.*)/with name "\2" on message "\1" was deleted./' scripts/api-exceptions.txt >"$work/excepted"
if grep -vFf "$work/excepted" "$work/found"; then
  echo "buf breaking: the .proto files BREAK programs written against $number"
  exit 1
fi
echo "buf breaking: the .proto files are compatible with $number, but for $(wc -l <"$work/found") fields that were removed on purpose"
