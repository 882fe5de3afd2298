#!/usr/bin/env bash
# Fails if the gRPC API or a public Go package breaks a program that was written against the newest release, or with
# CONCLAVE_RELEASES=older against an earlier one. Additions pass.
#
# A break is whatever `buf breaking` (the rules in buf.yaml) or apidiff calls incompatible, with one exception: a new RPC adds a method
# to a generated client interface, such as vaultpb.KeysClient. Callers are not affected. A program that implements such an interface,
# as a test double does, must embed it, just as a server must embed UnimplementedKeysServer.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. scripts/test/released.sh
. scripts/test/googleapis.sh

public=(transport/client transport/vaultpb transport/kind fsm/warrant)
releases=$(compared_releases)
buf=$(go tool -n -modfile=scripts/tools/buf/go.mod buf)
apidiff=$(go tool -n -modfile=scripts/tools/apidiff/go.mod apidiff)
work=$(mktemp -d -t conclave-api-XXXXXX)
trap 'rm -rf "$work"' EXIT

# describe SOURCE NAME writes the API of a source tree to files in $work/NAME.
describe() (
  cd "$1"
  mkdir "$work/$2"
  copy_googleapis .
  "$buf" build --path transport --output "$work/$2/proto.binpb"
  for package in "${public[@]}"; do "$apidiff" -w "$work/$2/${package##*/}" "./$package"; done
)

describe . current
code=0
while read -r -u 3 number commit _; do
  source=$(released_source "$commit")
  describe "$source" "$number"
  if "$buf" breaking "$work/current/proto.binpb" --against "$work/$number/proto.binpb" --config buf.yaml; then
    echo "buf breaking: the .proto files are compatible with $number"
  else
    echo "buf breaking: the .proto files BREAK programs written against $number"
    code=1
  fi
  for package in "${public[@]}"; do
    breaks=$("$apidiff" -incompatible "$work/$number/${package##*/}" "$work/current/${package##*/}") # it exits with 0 whatever it finds
    [ "$package" != transport/vaultpb ] || breaks=$(sed -E '/^- [A-Za-z0-9]+Client\.[A-Z][A-Za-z0-9]*: added$/d' <<<"$breaks")
    if [ -z "$breaks" ]; then
      echo "apidiff: $package is compatible with $number"
    else
      printf 'apidiff: %s BREAKS programs written against %s:\n%s\n' "$package" "$number" "$breaks"
      code=1
    fi
  done
done 3<<<"$releases"
exit $code
