#!/usr/bin/env bash
# Fails if the gRPC API or a public Go package breaks a program that was written against the last release. Additions pass.
#
# A break is whatever `buf breaking` (the rules in buf.yaml) or apidiff calls incompatible, with one exception: a new RPC adds a method
# to a generated client interface, such as vaultpb.KeysClient. Callers are not affected. A program that implements such an interface,
# as a test double does, must embed it, just as a server must embed UnimplementedKeysServer.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. scripts/test/released.sh
. scripts/test/googleapis.sh
require_released

public=(transport/client transport/vaultpb transport/kind fsm/warrant)

# The path is the same in every run, so that Go's build cache recognises the old packages.
old=$PWD/.cache/api
rm -rf "$old"
mkdir -p "$old"
git archive "$released" | tar -x -C "$old"

buf=$(go tool -n -modfile=scripts/tools/buf/go.mod buf)
apidiff=$(go tool -n -modfile=scripts/tools/apidiff/go.mod apidiff)
code=0

copy_googleapis .
copy_googleapis "$old"
(cd "$old" && "$buf" build --path transport --output released.binpb)
"$buf" build --path transport --output "$old/current.binpb"
if "$buf" breaking "$old/current.binpb" --against "$old/released.binpb" --config buf.yaml; then
  echo "buf breaking: the .proto files are compatible with ${released:0:8}"
else
  echo "buf breaking: the .proto files BREAK programs written against ${released:0:8}"
  code=1
fi

for package in "${public[@]}"; do
  (cd "$old" && "$apidiff" -w released.export "./$package")
  breaks=$("$apidiff" -incompatible "$old/released.export" "./$package") # it exits with 0 whatever it finds
  [ "$package" != transport/vaultpb ] || breaks=$(sed -E '/^- [A-Za-z0-9]+Client\.[A-Z][A-Za-z0-9]*: added$/d' <<<"$breaks")
  if [ -z "$breaks" ]; then
    echo "apidiff: $package is compatible with ${released:0:8}"
  else
    printf 'apidiff: %s BREAKS programs written against %s:\n%s\n' "$package" "${released:0:8}" "$breaks"
    code=1
  fi
done
exit $code
