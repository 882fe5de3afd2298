#!/usr/bin/env bash
# Regenerates every *.pb.go from the .proto beside it. Generated code is committed; scripts/generated.sum says what it is of,
# so that nobody needs the generators to see that it fits.
# The generators are pinned, each in a go.mod of its own, because their dependencies do not agree with each other.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The annotations that say by which path a method is called are defined in files of Google's; an old release of grpc-gateway carries them.
definitions=$(go mod download -json github.com/grpc-ecosystem/grpc-gateway@v1.16.0 | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p')
mkdir -p .cache/googleapis/google/api
cp -f "$definitions"/third_party/googleapis/google/api/{annotations,http}.proto .cache/googleapis/google/api/

go tool -modfile=scripts/tools/buf/go.mod buf generate --path transport

git ls-files -z '*.proto' '*.pb.go' '*/openapi.json' | xargs -0 sha256sum >scripts/generated.sum
